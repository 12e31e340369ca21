-- Tables of every shape that the planner's hooks meet, for an ordinary role.
CREATE ROLE smith;
GRANT CREATE ON SCHEMA public TO smith;
SET ROLE smith;
CREATE TYPE state AS ENUM ('open', 'sent');
CREATE TABLE plain AS
SELECT n AS id, n % 5 AS region, n % 11 AS amount, n / 7.0 AS price, nullif(md5(n::text), md5('3')) AS note, date '2026-01-01' + n AS day,
    n % 2 = 0 AS paid, to_timestamp(n * 40000) AS created, (enum_range(NULL::state))[n % 3] AS state, jsonb_build_object('n', n % 4) AS details
FROM generate_series(1, 60) AS n;
CREATE TABLE orders (LIKE plain) PARTITION BY LIST (region);
CREATE TABLE orders_1 PARTITION OF orders FOR VALUES IN (1) PARTITION BY HASH (id);
CREATE TABLE orders_1a PARTITION OF orders_1 FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE orders_1b PARTITION OF orders_1 FOR VALUES WITH (MODULUS 2, REMAINDER 1);
CREATE TABLE orders_9 PARTITION OF orders FOR VALUES IN (9) PARTITION BY RANGE (id);
CREATE TABLE orders_rest PARTITION OF orders DEFAULT;
CREATE TABLE parent (LIKE plain, CHECK (amount < 100));
CREATE TABLE child (CHECK (0 < id)) INHERITS (parent);
INSERT INTO orders TABLE plain;
INSERT INTO child TABLE plain;
CREATE INDEX ON orders_rest (id);
CREATE VIEW both_kinds AS TABLE orders UNION ALL TABLE parent;
-- SQLsmith writes no GROUP BY, and rarely a contradiction.
CREATE VIEW totals AS SELECT region, count(*) AS orders, sum(amount) AS amount, max(day) AS day FROM orders GROUP BY region;
CREATE VIEW amounts AS SELECT amount, paid, avg(price) AS price FROM parent GROUP BY amount, paid;
CREATE VIEW daily AS SELECT date_trunc('day', created) AS day, state::text, count(DISTINCT amount) AS amounts FROM orders GROUP BY 1, 2;
CREATE VIEW notes AS SELECT count(DISTINCT left(note, 1)) AS initials, count(DISTINCT state) AS states, sum(price) AS price FROM parent;
CREATE VIEW latest AS SELECT id, note, details ->> 'n' AS detail FROM orders ORDER BY created DESC LIMIT 7;
CREATE VIEW largest AS SELECT amount, count(*) AS orders FROM plain GROUP BY 1 HAVING sum(id) > 9 ORDER BY 2 DESC LIMIT 3;
CREATE VIEW star AS SELECT p.paid, o.created::date AS day, sum(o.price) AS price
    FROM orders o JOIN plain p ON p.id = o.amount AND p.id < 9 GROUP BY 1, 2;
CREATE VIEW nothing AS SELECT count(*) AS orders FROM orders WHERE amount BETWEEN 10 AND 5;
RESET ROLE;
ANALYZE;

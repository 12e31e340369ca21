-- Records that only the version which wrote them can explain, a multixact, and an aborted transaction.
INSERT INTO t (body, tags, place) SELECT md5(g::text), ARRAY[g % 97], point(g, g) FROM generate_series(1, 2000) AS g;
INSERT INTO t (body) SELECT string_agg(md5(g::text), '') FROM generate_series(1, 500) AS g;
INSERT INTO unlogged (place) SELECT point(g, g) FROM generate_series(1, 500) AS g;
DELETE FROM t WHERE id % 5 = 0;
VACUUM FREEZE t;
BEGIN;
SELECT FROM t WHERE id = 1 FOR SHARE;
SAVEPOINT inner_work;
UPDATE t SET body = body || '+' WHERE id = 1;
COMMIT;
BEGIN;
DELETE FROM t WHERE id < 100;
ROLLBACK;

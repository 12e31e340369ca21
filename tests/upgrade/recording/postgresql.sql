-- Rows with values in TOAST, dead versions, two kinds of indexes, a sequence and a role.
CREATE EXTENSION amcheck;
CREATE TABLE items (id serial PRIMARY KEY, label text NOT NULL, body text, facts jsonb);
CREATE INDEX items_label ON items (label);
CREATE INDEX items_facts ON items USING gin (facts);
ALTER TABLE items ALTER body SET STORAGE EXTERNAL;
INSERT INTO items (label, body, facts)
    SELECT 'item ' || n, repeat('ünï', CASE WHEN n % 250 = 0 THEN 5000 ELSE 1 END), jsonb_build_object('group', n % 7)
    FROM generate_series(1, 1000) n;
UPDATE items SET body = 'changed' WHERE id % 11 = 0;
DELETE FROM items WHERE id % 13 = 0;
CREATE ROLE reporter;
GRANT SELECT ON items TO reporter;

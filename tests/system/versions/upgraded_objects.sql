-- One of each kind of object that an upgrade treats differently.
CREATE EXTENSION amcheck;
CREATE EXTENSION aws_ml CASCADE;
CREATE TABLE t (id serial PRIMARY KEY, body text, tags int[], place point);
CREATE INDEX ON t USING gin (tags);
CREATE INDEX ON t USING gist (place);
CREATE INDEX ON t USING spgist (place);
CREATE INDEX ON t USING hash (body);
CREATE INDEX ON t USING brin (id);
CREATE UNLOGGED TABLE unlogged (id serial PRIMARY KEY, place point);
CREATE INDEX ON unlogged USING gist (place);
CREATE MATERIALIZED VIEW numbers AS SELECT generate_series(1, 100) AS n;
CREATE VIEW of_library AS SELECT borealis_role(), hits FROM borealis_cache;
SELECT FROM lo_from_bytea(42, 'large');
CREATE ROLE clerk;
ALTER ROLE clerk SET aurora_parallel_query = on;
VACUUM FULL pg_class, pg_index, pg_largeobject, pg_authid;

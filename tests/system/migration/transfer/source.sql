-- With `wal_level = minimal`, these tables and indexes get pages without an LSN.
CREATE EXTENSION amcheck;
CREATE TABLE items AS SELECT id, md5(id::text) AS name, point(id, -id) AS place, ARRAY[id % 7] AS tags FROM generate_series(1, 5000) AS id;
ALTER TABLE items ADD PRIMARY KEY (id);
CREATE INDEX ON items USING hash (name) TABLESPACE elsewhere;
CREATE INDEX ON items USING gist (place);
CREATE INDEX ON items USING spgist (place);
CREATE INDEX ON items USING gin (tags);
CREATE INDEX ON items USING brin (id);
CREATE TABLE documents (id serial PRIMARY KEY, body text) TABLESPACE elsewhere;
INSERT INTO documents (body) SELECT string_agg(md5(n::text), '') FROM generate_series(1, 9000) AS n GROUP BY n % 9;
CREATE UNLOGGED TABLE cached (id int PRIMARY KEY) TABLESPACE elsewhere;
INSERT INTO cached SELECT generate_series(1, 1000);
CREATE TABLE accounts AS SELECT id, 0 AS balance FROM generate_series(1, 1000) AS id;
SELECT lo_from_bytea(0, string_agg(sha512(n::text::bytea), '')) FROM generate_series(1, 20000) AS n;
CREATE ROLE copier LOGIN REPLICATION PASSWORD 'top/secret';
SELECT pg_replication_origin_create('upstream'), pg_replication_origin_advance('upstream', '1/2');

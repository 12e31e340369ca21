DROP SCHEMA IF EXISTS example_cache CASCADE;
CREATE SCHEMA example_cache;

CREATE TABLE example_cache.prices (product integer PRIMARY KEY, cents integer NOT NULL);

INSERT INTO example_cache.prices SELECT generate_series(0, 9), 100;

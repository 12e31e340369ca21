-- The planner evaluates this once for each statement: 32 KiB that do not compress.
CREATE FUNCTION noise() RETURNS bytea IMMUTABLE PARALLEL SAFE LANGUAGE sql
    RETURN (SELECT string_agg(sha256(int4send(n)), '' ORDER BY n) FROM generate_series(1, 1024) AS n);
CREATE FUNCTION payload(id bigint) RETURNS bytea IMMUTABLE PARALLEL SAFE LANGUAGE sql
    RETURN substr(noise(), (id * 509 % 32003)::int + 1, 500) || decode(repeat('0123456789', 690), 'hex');
CREATE TABLE large (id bigint PRIMARY KEY, updates int NOT NULL, payload bytea NOT NULL) WITH (autovacuum_enabled = off);
ALTER TABLE large ALTER payload SET STORAGE PLAIN;
ALTER ROLE postgres SET plan_cache_mode = force_generic_plan;

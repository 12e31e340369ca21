-- Objects that all tenants share. Each caches something of the session that first uses it in a backend.
SET check_function_bodies = off;
CREATE ROLE app LOGIN PASSWORD 'secret';
CREATE ROLE batch LOGIN PASSWORD 'secret';
ALTER ROLE batch SET work_mem = '6MB';
ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO PUBLIC;
CREATE EXTENSION citext;
CREATE EXTENSION hstore;
CREATE EXTENSION isn;
CREATE EXTENSION pg_trgm;
CREATE EXTENSION pgcrypto;

CREATE FUNCTION tenant() RETURNS text IMMUTABLE LANGUAGE sql AS $$ SELECT current_setting('app.tenant') $$;
CREATE FUNCTION caller() RETURNS text IMMUTABLE LANGUAGE plpgsql AS $$ BEGIN RETURN current_user; END $$;

-- Plans.
CREATE TABLE notes (owner text, body text);
ALTER TABLE notes ENABLE ROW LEVEL SECURITY;
CREATE POLICY own ON notes USING (owner = tenant());
CREATE FUNCTION my_notes() RETURNS SETOF text LANGUAGE plpgsql AS $$ BEGIN RETURN QUERY SELECT body FROM notes; END $$;
CREATE FUNCTION opens() RETURNS text LANGUAGE plpgsql AS $$
    BEGIN RETURN extract(epoch FROM timestamptz '01/02/2026 09:00') || caller(); END $$;

-- Compiled functions. The last depends on no setting, only on the argument of its first call.
CREATE FUNCTION price() RETURNS text LANGUAGE plpgsql AS $$
    DECLARE p prices.amount%TYPE; r prices%ROWTYPE;
    BEGIN SELECT amount INTO p FROM prices; SELECT * INTO r FROM prices; RETURN p || r::text; END $$;
CREATE FUNCTION first_id(source regclass) RETURNS text LANGUAGE plpgsql AS $$
    DECLARE r record; BEGIN EXECUTE format('TABLE %s', source) INTO r; RETURN r.id; END $$;

-- A trigger, and the plan of a foreign key.
CREATE TABLE tenants (name text PRIMARY KEY);
CREATE TABLE events (owner text REFERENCES tenants);
CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.owner := tenant(); RETURN NEW; END $$;
CREATE TRIGGER stamp BEFORE INSERT ON events FOR EACH ROW EXECUTE FUNCTION stamp();

-- PL/pgSQL's cast cache.
CREATE TYPE label AS ENUM ('red');
CREATE FUNCTION label_text(label) RETURNS text IMMUTABLE LANGUAGE sql AS $$ SELECT tenant() $$;
CREATE CAST (label AS text) WITH FUNCTION label_text(label) AS ASSIGNMENT;
CREATE FUNCTION labelled(l label) RETURNS text LANGUAGE plpgsql AS $$ BEGIN RETURN l; END $$;

-- The type cache, with a folded and with an inlined function.
CREATE DOMAIN own_name AS text CHECK (VALUE = tenant());
CREATE FUNCTION is_midnight(at timestamptz) RETURNS boolean STABLE LANGUAGE sql AS $$ SELECT at = '2026-01-01' $$;
CREATE DOMAIN midnight AS timestamptz CHECK (is_midnight(VALUE));

-- The relation cache. The row of another tenant would pass the partial index by, and land in the other partition.
SET app.tenant = nobody;
CREATE TABLE claims (owner text);
CREATE UNIQUE INDEX ON claims (owner) WHERE owner = tenant();
CREATE TABLE visits (owner text);
CREATE UNIQUE INDEX ON visits ((owner || tenant()));
CREATE FUNCTION is_own(owner text) RETURNS boolean IMMUTABLE LANGUAGE sql AS $$ SELECT owner = tenant() $$;
CREATE TABLE routed (owner text) PARTITION BY LIST (is_own(owner));
CREATE TABLE routed_own PARTITION OF routed FOR VALUES IN (true);
CREATE TABLE routed_other PARTITION OF routed FOR VALUES IN (false);

CREATE PROCEDURE add_tenant(n int) LANGUAGE plpgsql AS $$
BEGIN
    EXECUTE format('CREATE ROLE %1$I ROLE app, batch;
        CREATE SCHEMA %1$I AUTHORIZATION %1$I CREATE TABLE prices (id %2$s, amount numeric(9, %3$s)) CREATE SEQUENCE numbers;
        INSERT INTO %1$I.prices VALUES (%4$s, %4$s.4949);
        INSERT INTO notes VALUES (%1$L, ''note of %1$s'');
        INSERT INTO tenants VALUES (%1$L)', 't' || n, (ARRAY['int', 'bigint', 'text'])[n % 3 + 1], n % 5, n);
END $$;

//! Whoever leaves takes everything along: what `pg_dumpall` writes is restored by stock PostgreSQL without a word, and comes back.

use anyhow::{Result, ensure};
use harness::{Cluster, SOON};
use stock_postgresql::{Scratch, Server};

/// Something of everything that a dump may hold.
const VARIETY: &str = r#"
    CREATE ROLE readers NOLOGIN; CREATE ROLE "Ada L." LOGIN PASSWORD 'lovelace' IN ROLE readers;
    ALTER ROLE "Ada L." SET work_mem = '8MB';
    CREATE DATABASE shop OWNER "Ada L."; ALTER DATABASE shop SET datestyle = 'German';
    COMMENT ON DATABASE shop IS 'what is sold';
    CREATE DATABASE quiet TEMPLATE template0 ALLOW_CONNECTIONS false;
    \connect shop
    CREATE EXTENSION pg_trgm; CREATE EXTENSION postgres_fdw;
    CREATE TYPE mood AS ENUM ('good', 'bad'); CREATE DOMAIN price AS numeric(10, 2) CHECK (0 <= VALUE);
    CREATE TABLE goods (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, name text COLLATE "C", costs price, feels mood,
      twice numeric GENERATED ALWAYS AS (costs * 2) STORED);
    INSERT INTO goods (name, costs, feels) SELECT 'thing ' || n, n, 'good' FROM generate_series(1, 500) n;
    CREATE INDEX ON goods USING gin (name gin_trgm_ops); CREATE STATISTICS both_of_them ON name, costs FROM goods;
    CREATE TABLE sold (at date, id int REFERENCES goods) PARTITION BY RANGE (at);
    CREATE TABLE sold_early PARTITION OF sold FOR VALUES FROM (MINVALUE) TO ('2026-01-01');
    INSERT INTO sold SELECT '2025-12-24', n FROM generate_series(1, 100) n;
    CREATE VIEW cheap AS SELECT * FROM goods WHERE costs < 10; CREATE MATERIALIZED VIEW dear AS SELECT * FROM goods WHERE 400 < costs;
    CREATE UNLOGGED TABLE passing (what text); CREATE SEQUENCE tickets START 7; SELECT nextval('tickets');
    ALTER TABLE goods ENABLE ROW LEVEL SECURITY; CREATE POLICY seen ON goods FOR SELECT TO readers USING (costs < 100);
    GRANT SELECT (id, name) ON goods TO readers; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO readers;
    GRANT EXECUTE ON FUNCTION pg_catalog.pg_read_file(text) TO readers;
    CREATE FUNCTION greet() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
    CREATE TRIGGER greets BEFORE INSERT ON goods FOR EACH ROW EXECUTE FUNCTION greet();
    CREATE FUNCTION defined() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN END';
    CREATE EVENT TRIGGER defines ON ddl_command_end EXECUTE FUNCTION defined();
    CREATE PUBLICATION news FOR TABLE goods; SELECT lo_from_bytea(4711, 'large');
    CREATE SERVER elsewhere FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host 'nowhere.invalid');
"#;

/// A dump without what differs from one to the next: its key, and the superuser, whose password is each server's own.
fn comparable(dump: &str) -> String {
    let differs = |line: &&str| {
        let is_superuser = line.starts_with("CREATE ROLE postgres;") || line.starts_with("ALTER ROLE postgres ");
        !(line.starts_with("\\restrict") || line.starts_with("\\unrestrict") || is_superuser)
    };
    dump.trim()
        .lines()
        .filter(differs)
        .flat_map(|line| [line, "\n"])
        .collect()
}

#[test]
fn a_dump_of_everything_is_restored_by_stock_postgresql_and_comes_back() -> Result<()> {
    let cluster = Cluster::up("leaving", &[])?;
    cluster.script(VARIETY)?;
    let dump = comparable(&cluster.client("pg_dumpall", &[])?);
    ensure!(
        dump.contains("CREATE EXTENSION IF NOT EXISTS pg_trgm"),
        "the dump is not whole"
    );
    let ours: Vec<&str> = dump
        .lines()
        .filter(|line| line.to_lowercase().contains("borealis"))
        .collect();
    ensure!(ours.is_empty(), "the dump names what only we have: {ours:?}");

    let scratch = Scratch::new("left");
    let file = scratch.path("dump.sql");
    std::fs::write(&file, &dump)?;
    let stock = Server::initdb(scratch.path("stock"), &[], "");
    stock.start();
    // Stops at the first error.
    stock.script(&file);
    let left = comparable(&stock.program("pg_dumpall", &[]));
    ensure!(left == dump, "{}", first_difference("the stock server's", &dump, &left));

    let back = Cluster::up("back", &[])?;
    back.script(&left)?;
    let came_back = comparable(&back.client("pg_dumpall", &[])?);
    ensure!(came_back == dump, "{}", first_difference("the last", &dump, &came_back));
    Ok(())
}

fn first_difference(whose: &str, before: &str, after: &str) -> String {
    let same = before
        .lines()
        .zip(after.lines())
        .take_while(|(before, after)| before == after)
        .count();
    let there = |dump: &str| {
        dump.lines()
            .skip(same.saturating_sub(3))
            .take(9)
            .collect::<Vec<_>>()
            .join("\n")
    };
    format!(
        "{whose} dump differs from line {same} on:\n{}\n--- was:\n{}",
        there(after),
        there(before)
    )
}

/// The function takes every buffer from everybody.
pub(crate) fn only_a_superuser_may_drop_all_buffers(cluster: &Cluster) -> Result<()> {
    cluster.sql("CREATE ROLE somebody; CREATE TABLE t AS SELECT 1 AS n")?;
    let refused = cluster.client_output(
        "psql",
        &["-X", "-c", "SET ROLE somebody", "-c", "SELECT borealis_evict_all()"],
    )?;
    let said = String::from_utf8_lossy(&refused.stderr).into_owned();
    ensure!(
        said.contains("permission denied for function borealis_evict_all"),
        "{said}"
    );
    ensure!(cluster.sql("SELECT 0 < borealis_evict_all()")? == "t");
    Ok(())
}

/// Earlier builds did not record what their functions begin with: each writer sees to that once, in every database.
#[test]
fn clusters_of_earlier_builds_are_dumped_without_our_functions() -> Result<()> {
    let cluster = Cluster::up("dumped-later", &[])?;
    let named = |database: &str| -> Result<bool> {
        let dump = cluster.client("pg_dump", &["--schema-only", "-d", database])?;
        Ok(dump.contains("borealis") || dump.contains("aurora"))
    };
    // As it was then, in templates, in a database that nobody may connect to, and where settings stand in the way.
    cluster.script(
        "CREATE DATABASE strict; CREATE DATABASE closed;
         UPDATE pg_database SET datallowconn = true WHERE datname = 'template0';",
    )?;
    for database in ["template0", "template1", "postgres", "strict", "closed"] {
        let forget = "DELETE FROM pg_init_privs WHERE objoid = 'pg_catalog.borealis_evict_all()'::regprocedure;
            DROP FUNCTION aurora_replica_status; ALTER DEFAULT PRIVILEGES GRANT EXECUTE ON FUNCTIONS TO pg_monitor";
        cluster.client("psql", &["-X", "-d", database, "-c", forget])?;
        ensure!(named(database)?, "this is what is to be mended");
    }
    cluster.script(
        "UPDATE pg_database SET datallowconn = false WHERE datname IN ('template0', 'closed');
         ALTER DATABASE strict SET default_transaction_read_only = on; ALTER DATABASE strict SET search_path = nowhere;
         CREATE ROLE somebody; ALTER DATABASE strict SET role = somebody;
         DELETE FROM pg_shseclabel WHERE classoid = 'pg_init_privs'::regclass;",
    )?;
    cluster.kill_writer()?;
    let noted = "SELECT count(*) FROM pg_shseclabel WHERE classoid = 'pg_init_privs'::regclass";
    cluster.wait_for("every database to have its turn", SOON, |cluster| {
        Ok(cluster.sql(noted)? == "1")
    })?;
    cluster.script(
        "UPDATE pg_database SET datallowconn = true WHERE datname IN ('template0', 'closed');
         ALTER DATABASE strict RESET ALL;
         CREATE DATABASE later TEMPLATE template0;",
    )?;
    for database in ["template0", "template1", "postgres", "strict", "closed", "later"] {
        ensure!(!named(database)?, "the dump of {database} names our functions");
        cluster.client("psql", &["-X", "-d", database, "-c", "SELECT aurora_replica_status()"])?;
    }
    Ok(())
}

//! Object ids that have begun anew: new files get the next free number, however many relations of earlier writers stand there.

use anyhow::{Context, Result, ensure};
use harness::{Cluster, programs_with_early_tables};
use serde_json::Value;

/// The next object id of the cluster.
const JUST_BEFORE_THE_END: u32 = u32::MAX - 95;

/// Tables with a row each, made right behind the first object id that users get, and a row of indexes without a gap.
const EARLY: &str = "DO $$ BEGIN
  FOR i IN 1..60 LOOP EXECUTE format('CREATE TABLE early_%s AS SELECT %s AS i', i, i); END LOOP;
  FOR j IN 1..50 LOOP FOR i IN 1..60 LOOP EXECUTE format('CREATE INDEX ON early_%s (i)', i); END LOOP; END LOOP;
END $$";

fn size_questions(cluster: &Cluster) -> Result<u64> {
    let counters: Value = serde_json::from_str(&cluster.sql("SELECT borealis_counters()")?)?;
    counters["size_questions"].as_u64().context("size_questions")
}

/// Each takes new numbers for files.
const STATEMENTS: &[&str] = &[
    "TRUNCATE mine",
    "INSERT INTO mine SELECT i, repeat('x', 100) FROM generate_series(1, 1000) i",
    "REINDEX TABLE mine",
    "VACUUM FULL mine",
    "CREATE INDEX ON mine (filler)",
    "CREATE TABLE {name} (id serial PRIMARY KEY, filler text)",
    "ALTER TABLE mine SET TABLESPACE other",
    "ALTER TABLE mine SET TABLESPACE pg_default",
    "CREATE MATERIALIZED VIEW {name}_view AS SELECT * FROM mine",
    "REFRESH MATERIALIZED VIEW {name}_view",
    "ALTER SEQUENCE {name}_id_seq RESTART",
    "CREATE UNLOGGED TABLE {name}_unlogged AS SELECT * FROM mine",
    "CREATE DATABASE {name}_database",
];

#[test]
fn new_files_get_the_next_free_number_once_object_ids_began_anew() -> Result<()> {
    let mut cluster = Cluster::prepare("object-ids", &["allow_in_place_tablespaces=on", "autovacuum=off"])?;
    let folder = cluster.directory().parent().context("a directory of the test")?;
    let programs = programs_with_early_tables(folder, &[("postgres", EARLY)], JUST_BEFORE_THE_END)?;
    let port = cluster.port().to_string();
    let mut up = cluster.borealis_command(&["up", "--port", &port]);
    let output = up.env("BOREALIS_POSTGRESQL_BIN", &programs).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    cluster.connect()?;
    cluster.script("CREATE TABLESPACE other LOCATION ''; CREATE TABLE mine (id int PRIMARY KEY, filler text)")?;

    // Indexes have no row in pg_type, so this stops among them, where the next file's number would be in use.
    cluster.sql(
        "DO $$ DECLARE id int8; BEGIN LOOP
           id := pg_nextoid('pg_type', 'oid', 'pg_type_oid_index'); EXIT WHEN id BETWEEN 17000 AND 18000;
         END LOOP; END $$",
    )?;
    let asked = size_questions(&cluster)?;
    cluster.sql("TRUNCATE mine")?;
    let asked = size_questions(&cluster)? - asked;
    ensure!(asked < 100, "a row of 3000 numbers costs {asked} questions");
    let number: u32 = cluster.sql("SELECT pg_relation_filenode('mine')")?.parse()?;
    ensure!((19_000..30_000).contains(&number), "it got number {number}");

    // Where no file of the early relations is left, and where there are some of dropped ones.
    for name in ["first", "second"] {
        for statement in STATEMENTS {
            let statement = statement.replace("{name}", name);
            cluster.sql(&statement).with_context(|| format!("{name} writer"))?;
        }
        let early = cluster.sql(
            "DO $$ DECLARE found int; BEGIN FOR n IN 1..60 LOOP
               EXECUTE format('SELECT sum(i) FROM early_%s', n) INTO STRICT found;
               ASSERT found = n, format('early_%s has %s', n, found);
             END LOOP; END $$; SELECT count(*), sum(length(filler)) FROM mine",
        )?;
        ensure!(early == "1000|100000", "rows of the {name} writer: {early}");
        cluster.kill_writer()?;
    }
    Ok(())
}

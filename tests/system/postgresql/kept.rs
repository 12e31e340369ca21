//! What stock PostgreSQL keeps in its data directory is there for the next writer, too: over an orderly stop, a crash, and a
//! failover, each as far as in stock PostgreSQL.

use anyhow::{Context, Result, ensure};
use harness::{Cluster, SOON};

/// Rows of 200 bytes: some 40 on a page.
const ROWS: u32 = 40_000;

const UNLOGGED: &str = "
CREATE EXTENSION btree_gist; CREATE EXTENSION bloom;
CREATE UNLOGGED TABLE fleeting (id serial PRIMARY KEY, name text, words int[], place point, moment timestamp);
INSERT INTO fleeting (name, words, place, moment)
  SELECT md5(i::text), ARRAY[i % 100], point(i % 97, i), timestamp '2020-01-01' + i * interval '1 minute'
  FROM generate_series(1, 20000) i;
CREATE INDEX ON fleeting USING hash (name);
CREATE INDEX ON fleeting USING gin (words);
CREATE INDEX ON fleeting USING gist (place);
CREATE INDEX ON fleeting USING spgist (place);
CREATE INDEX ON fleeting USING brin (moment);
CREATE INDEX ON fleeting USING bloom (id);
CREATE UNLOGGED SEQUENCE fleeting_counter;
CREATE SEQUENCE counter; CREATE SEQUENCE idle; CREATE SEQUENCE cached CACHE 5;
SELECT nextval('idle'); CHECKPOINT; SELECT nextval('counter'), nextval('fleeting_counter'), nextval('cached');
";

/// The same rows by each index, more of them each time: what is written on must not meet what was kept.
const QUESTIONS: &str = "
INSERT INTO fleeting (name, words, place, moment)
  SELECT 'more', '{-1}', point(5, -i), timestamp '1999-01-01' FROM generate_series(1, 2000) i;
SELECT count(*) FROM fleeting;
SET enable_seqscan = off;
SELECT count(*) FROM fleeting WHERE id > 0;
SELECT count(*) FROM fleeting WHERE name = 'more';
SELECT count(*) FROM fleeting WHERE words @> '{-1}';
SELECT count(*) FROM fleeting WHERE words @> '{77}';
SELECT count(*) FROM fleeting WHERE place <@ box '((5,-10000),(5,0))';
SELECT count(*) FROM fleeting WHERE place <@ box '((0,1),(100,100000))';
SELECT count(*) FROM fleeting WHERE moment < '2000-01-01';
";

fn check_unlogged(cluster: &Cluster, kept: u32, rounds: u32) -> Result<()> {
    let more = 2000 * rounds;
    let wanted = [kept + more, kept + more, more, more, kept / 100, more, kept, more].map(|count| count.to_string());
    let found = cluster.script(QUESTIONS)?;
    ensure!(found.lines().eq(wanted.iter()), "wanted {wanted:?}, found:\n{found}");
    Ok(())
}

fn next_values(cluster: &Cluster) -> Result<Vec<i64>> {
    let values =
        cluster.sql("SELECT nextval('counter'), nextval('idle'), nextval('cached'), nextval('fleeting_counter')")?;
    values
        .split('|')
        .map(|value| value.trim().parse().context("a number"))
        .collect()
}

#[test]
fn unlogged_tables_and_sequences_outlive_every_orderly_stop_and_no_crash() -> Result<()> {
    let mut cluster = Cluster::up_without_reader("kept", &["autovacuum=off"])?;
    cluster.script(UNLOGGED)?;
    cluster.borealis(&["down"])?;
    cluster.start()?;
    check_unlogged(&cluster, 20_000, 1)?;
    ensure!(next_values(&cluster)? == [2, 2, 6, 2], "sequences skip values");

    // A start that fails costs nothing either.
    std::fs::write(
        cluster.directory().join("postgresql.auto.conf"),
        "unix_socket_group = 'nobody knows it'\n",
    )?;
    cluster.borealis(&["down"])?;
    let refused = cluster.borealis_output(&["up"])?;
    ensure!(!refused.status.success(), "it started without its group");
    cluster.borealis(&["down"])?;
    std::fs::write(cluster.directory().join("postgresql.auto.conf"), "autovacuum = off\n")?;
    cluster.start()?;
    check_unlogged(&cluster, 20_000, 2)?;
    ensure!(next_values(&cluster)? == [3, 3, 11, 3], "sequences skip values");

    // Another instance takes over from one that was stopped, also beside a reader.
    cluster.borealis(&["reader", "add"])?;
    let epoch = cluster.epoch()?;
    cluster.borealis(&["stop", "writer"])?;
    cluster.borealis(&["failover"])?;
    cluster.wait_for("a writer of a later epoch", SOON, |cluster| {
        Ok(epoch < cluster.epoch()? && cluster.sql("SELECT 1")? == "1")
    })?;
    ensure!(
        cluster.writer()?["name"] == "instance-2",
        "a failover names another instance"
    );
    check_unlogged(&cluster, 20_000, 3)?;
    ensure!(next_values(&cluster)? == [4, 4, 16, 4], "sequences skip values");
    cluster.borealis(&["reader", "remove", "reader-1"])?;

    cluster.kill_writer()?;
    check_unlogged(&cluster, 0, 1)?;
    let after_crash = next_values(&cluster)?;
    ensure!(4 < after_crash[0] && after_crash[0] <= 4 + 33, "{after_crash:?}");
    ensure!(after_crash[3] == 1, "an unlogged sequence begins anew: {after_crash:?}");

    // What the first instance left is older than the crash, and stays gone.
    cluster.replace_writer(&["failover"])?;
    check_unlogged(&cluster, 0, 1)?;
    cluster.wait_for("the files of earlier instances to be gone", SOON, |cluster| {
        let data = |instance| cluster.directory().join("instances").join(instance).join("data");
        Ok(!data("instance-1").exists() && !data("instance-2").exists() && data("instance-3").exists())
    })?;
    let after_failover = next_values(&cluster)?;
    ensure!(after_crash[0] < after_failover[0], "a value is given out twice");
    Ok(())
}

#[test]
fn space_that_vacuum_freed_is_found_by_every_later_writer() -> Result<()> {
    let mut cluster = Cluster::up("free-space", &["autovacuum=off"])?;
    let insert = |cluster: &Cluster| {
        cluster.sql(&format!(
            "INSERT INTO t SELECT i, repeat('x', 160) FROM generate_series(1, {}) i",
            ROWS / 5
        ))
    };
    let size = |cluster: &Cluster| -> Result<u64> { Ok(cluster.sql("SELECT pg_relation_size('t')")?.trim().parse()?) };
    cluster.script(&format!(
        "CREATE TABLE t AS SELECT i, repeat('x', 160) FROM generate_series(1, {ROWS}) i; DELETE FROM t WHERE i % 50 <> 0;"
    ))?;
    let before = size(&cluster)?;
    // Nothing but this tells the next writer: the pages are all visible then, and no later VACUUM looks at them.
    cluster.sql("VACUUM t")?;
    cluster.kill_writer()?;
    insert(&cluster)?;
    cluster.replace_writer(&["failover"])?;
    insert(&cluster)?;
    cluster.borealis(&["down"])?;
    cluster.start()?;
    insert(&cluster)?;
    cluster.replace_writer(&["failover"])?;
    insert(&cluster)?;
    let after = size(&cluster)?;
    ensure!(
        after <= before + before / 20,
        "of {before} bytes, 98 % free, it grew to {after}"
    );
    Ok(())
}

#[test]
fn what_extensions_keep_beside_stays_and_statistics_outlive_an_orderly_stop_only() -> Result<()> {
    let settings = [
        "shared_preload_libraries=pg_stat_statements,pg_prewarm",
        "autovacuum=off",
        // Only what `pg_prewarm` keeps fills the buffers.
        "borealis.warm_start=off",
    ];
    let mut cluster = Cluster::up_without_reader("beside", &settings)?;
    cluster.script(
        "CREATE EXTENSION pg_stat_statements; CREATE EXTENSION pg_prewarm; CREATE EXTENSION pg_buffercache;
         CREATE TABLE warm AS SELECT i, repeat('x', 160) FROM generate_series(1, 20000) i;
         SELECT count(*) FROM warm; SELECT 'once' AS remarkable;",
    )?;
    let scans = |cluster: &Cluster| -> Result<u64> {
        Ok(cluster
            .sql("SELECT seq_scan FROM pg_stat_user_tables WHERE relname = 'warm'")?
            .trim()
            .parse()?)
    };
    let statements = |cluster: &Cluster| {
        cluster.sql("SELECT count(*) FROM pg_stat_statements WHERE query = 'SELECT $1 AS remarkable'")
    };
    let wait_until_warm = |cluster: &Cluster| {
        cluster.wait_for("the buffers to be as before", SOON, |cluster| {
            let count = "SELECT count(*) > 400 FROM pg_buffercache WHERE relfilenode = pg_relation_filenode('warm')";
            Ok(cluster.sql(count)?.trim() == "t")
        })
    };
    cluster.wait_for("the statistics of the table", SOON, |cluster| Ok(0 < scans(cluster)?))?;
    let before = scans(&cluster)?;
    cluster.borealis(&["down"])?;
    cluster.start()?;
    ensure!(scans(&cluster)? == before, "statistics of tables");
    ensure!(statements(&cluster)?.trim() == "1", "statistics of statements");
    wait_until_warm(&cluster)?;

    cluster.sql("SELECT autoprewarm_dump_now()")?;
    cluster.kill_writer()?;
    ensure!(scans(&cluster)? == 0, "a crash drops the statistics of tables");
    ensure!(
        statements(&cluster)?.trim() == "0",
        "a crash drops the statistics of statements"
    );
    wait_until_warm(&cluster)?;
    cluster.sql("SELECT autoprewarm_dump_now()")?;
    cluster.replace_writer(&["failover"])?;
    wait_until_warm(&cluster)?;
    Ok(())
}

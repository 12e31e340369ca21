//! A new writer takes into its buffers by itself what the page cache kept, and is in nobody's way meanwhile.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::{Cluster, SOON};

/// 2728 pages in each table.
const TABLES: &str = "
CREATE EXTENSION pg_buffercache;
CREATE TABLE kept AS SELECT i, repeat('x', 700) AS word FROM generate_series(1, 30000) i;
CREATE TABLE dropped AS TABLE kept; CREATE TABLE emptied AS TABLE kept;
CHECKPOINT;
";
const WORKERS: &str = "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'borealis warm start'";

/// How many pages of the table are in buffers.
fn buffers(cluster: &Cluster, table: &str) -> Result<u32> {
    let count = format!(
        "SELECT count(*) FROM pg_buffercache JOIN pg_database d ON reldatabase = d.oid
         WHERE relfilenode = pg_relation_filenode('{table}') AND datname = current_database() AND relforknumber = 0"
    );
    Ok(cluster.sql(&count)?.parse()?)
}

fn wait_until_done(cluster: &Cluster) -> Result<()> {
    cluster.wait_for("the table to be in buffers", SOON, |cluster| {
        Ok(2700 <= buffers(cluster, "kept")?)
    })?;
    cluster.wait_for("the workers to end", SOON, |cluster| Ok(cluster.sql(WORKERS)? == "0"))?;
    Ok(())
}

#[test]
fn pages_are_back_before_anybody_asks_and_whoever_wants_a_relation_or_a_database_gets_it() -> Result<()> {
    let cluster = Cluster::up_without_reader("warm", &["autovacuum=off"])?;
    cluster.script(TABLES)?;
    for database in ["gone", "renamed", "copied"] {
        cluster.script(&format!("CREATE DATABASE {database} TEMPLATE postgres"))?;
    }
    cluster.kill_writer()?;
    wait_until_done(&cluster)?;

    cluster.kill_writer()?;
    cluster.script("DROP TABLE dropped; TRUNCATE emptied; INSERT INTO emptied VALUES (1, 'new');")?;
    ensure!(cluster.sql("SELECT * FROM emptied")? == "1|new");
    wait_until_done(&cluster)?;
    ensure!(buffers(&cluster, "emptied")? == 1, "pages of before the truncation");

    cluster.kill_writer()?;
    cluster.script(
        "DROP DATABASE gone; ALTER DATABASE renamed RENAME TO other; CREATE DATABASE copy TEMPLATE copied;
         DROP DATABASE other; DROP DATABASE copied;",
    )?;
    wait_until_done(&cluster)?;
    ensure!(cluster.sql("SELECT count(*), sum(i) FROM kept")? == "30000|450015000");

    // Changed, and in no checkpoint: the cache has an older version of every page.
    cluster.sql("DELETE FROM kept WHERE i % 10 = 0")?;
    cluster.kill_writer()?;
    wait_until_done(&cluster)?;
    ensure!(cluster.sql("SELECT count(*), sum(i) FROM kept")? == "27000|405000000");
    let log = cluster.log("instance-1")?;
    let told = log.lines().find(|line| line.contains("background worker"));
    ensure!(told.is_none(), "it is none of an operator's business: {told:?}");
    Ok(())
}

#[test]
fn a_setting_turns_it_off_and_on() -> Result<()> {
    let cluster = Cluster::up_without_reader("cold", &["autovacuum=off", "borealis.warm_start=off"])?;
    cluster.script(TABLES)?;
    cluster.kill_writer()?;
    std::thread::sleep(Duration::from_secs(2));
    ensure!(buffers(&cluster, "kept")? == 0, "somebody read the table");
    ensure!(cluster.sql("SELECT count(*) FROM kept")? == "30000");
    cluster.sql("ALTER SYSTEM SET borealis.warm_start = on")?;
    cluster.kill_writer()?;
    wait_until_done(&cluster)
}

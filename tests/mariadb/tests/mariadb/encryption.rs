//! Encryption at rest with MariaDB.

use anyhow::{Context, Result};
use harness::marker;
use mariadb_tests::{Address, Ledger, SMALLEST_POOL, sql, up};

use crate::typed;

const COUNT: &str = "SELECT COUNT(*) FROM shop.marked";

#[test]
#[ignore = "repeats the scenario of PostgreSQL"]
fn encryption_and_rotation_survive_kills_and_leave_no_innodb_row_in_any_file() -> Result<()> {
    let mut cluster = up("m-keys", &[SMALLEST_POOL], &[])?;
    let ((_, key), marker) = (cluster.generate_key("main")?, marker::random());
    let (head, tail) = marker.split_at(16);
    let insert =
        |range| format!("INSERT INTO shop.marked SELECT seq, CONCAT('{head}', '{tail}', seq) FROM shop.seq_{range}");
    sql(
        &cluster,
        "CREATE DATABASE shop; CREATE TABLE shop.marked (n INT PRIMARY KEY, body VARCHAR(50), KEY (body))",
    )?;
    sql(&cluster, &insert("1_to_500"))?;
    let status = cluster.status()?;
    cluster.back_up_beside()?;
    cluster.require_stored(marker.as_bytes())?;

    let ledger = Ledger::start(&Address::of(cluster.url())?)?;
    for change in ["on", "rotate"] {
        cluster.borealis(&["encryption", change, "--key", &key, "--no-wait"])?;
        ledger.next_commit()?;
        cluster.kill_everything()?;
        cluster.start()?;
        cluster.wait_until_encrypted("main")?;
        cluster.require_absent(marker.as_bytes(), &[])?;
    }
    ledger.check()?;

    cluster.borealis(&[
        "backtrack",
        "--to",
        status["volume"]["durable_lsn"].as_str().context("an LSN")?,
    ])?;
    sql(&cluster, &insert("501_to_1000"))?;
    cluster.borealis(&["clone", "copy"])?;
    cluster.require_absent(marker.as_bytes(), &[])?;
    cluster.borealis(&["cluster", "stop", "main"])?;
    cluster.borealis(&["cluster", "remove", "main"])?;
    cluster.kill_everything()?;
    cluster.borealis(&["up"])?;
    assert_eq!(typed(&cluster, "copy", COUNT)?, "1000");
    Ok(())
}

//! What the volume can do, it does for MariaDB: clones, backtracks, backups and restores.

use std::os::unix::fs::PermissionsExt;

use anyhow::{Context, Result};
use harness::{Cluster, SOON};
use mariadb_tests::{Address, SMALLEST_POOL, sql, up};

use crate::{error_of, typed};

const COUNTS: &str = "SELECT COUNT(*) FROM shop.t; SELECT COUNT(*) FROM shop.of_myisam";

#[test]
fn a_dropped_database_is_back_by_clone_backtrack_and_restore() -> Result<()> {
    let cluster = up("m-time", &[SMALLEST_POOL, "event_scheduler=ON"], &[])?;
    // It goes with the cluster's directory.
    let shelf = cluster.directory().with_file_name("archive");
    std::fs::create_dir(&shelf)?;
    std::fs::set_permissions(&shelf, std::fs::Permissions::from_mode(0o777))?;
    let url = format!("file://{}", shelf.display());
    cluster.borealis(&["backup", "to", &url])?;
    sql(
        &cluster,
        "CREATE DATABASE shop; USE shop; CREATE TABLE t (n INT PRIMARY KEY, body TEXT) AS SELECT seq AS n, MD5(seq) AS body FROM seq_1_to_30000;
         CREATE TABLE of_myisam ENGINE = MyISAM AS SELECT n FROM t LIMIT 5;
         CREATE EVENT noted ON SCHEDULE AT CURRENT_TIMESTAMP ON COMPLETION PRESERVE DO DO 0",
    )?;
    let has_run = "SELECT COUNT(last_executed) FROM mysql.event";
    cluster.wait_for("the event to run", SOON, |cluster| Ok(sql(cluster, has_run)? == "1"))?;
    cluster.wait_for("a snapshot", SOON, |cluster| {
        cluster.borealis(&["snapshot", "create", "whole"]).map(|_| true)
    })?;
    let before = cluster.status()?["volume"]["durable_lsn"]
        .as_str()
        .context("an LSN")?
        .to_owned();
    sql(&cluster, "DROP DATABASE shop")?;

    let said = cluster.borealis(&["clone", "earlier", "--at", &before])?;
    let clone = Address::of(&cluster.printed_endpoint(&said)?)?;
    assert_eq!(
        clone.sql(&format!("{COUNTS}; SELECT @@event_scheduler"))?,
        "30000\n5\nOFF"
    );
    let password = cluster.password().to_owned();
    assert!(
        error_of(
            Address {
                password,
                ..clone.clone()
            }
            .sql("SELECT 1")
        )
        .contains("Access denied")
    );
    clone.sql("INSERT INTO shop.t VALUES (0, 'its own')")?;

    cluster.borealis(&["backtrack", "--to", &before])?;
    assert_eq!(sql(&cluster, COUNTS)?, "30000\n5");
    cluster.borealis(&["backtrack", "--undo"])?;
    assert!(error_of(sql(&cluster, COUNTS)).contains("doesn't exist"));

    // The archive knows its engine, also beside a cluster of the other one.
    let (elsewhere, other) = (Cluster::prepare("m-restored", &[])?, Cluster::up("m-other", &[])?);
    elsewhere.borealis(&[
        "up",
        "--port",
        &elsewhere.port().to_string(),
        "--restore",
        &url,
        "--snapshot",
        "whole",
    ])?;
    assert_eq!(
        typed(
            &elsewhere,
            "main",
            &format!("{COUNTS}; SELECT @@innodb_buffer_pool_size >> 20")
        )?,
        "30000\n5\n6"
    );
    other.borealis(&["restore", "shop", "--from", &url, "--snapshot", "whole"])?;
    assert_eq!(
        (typed(&other, "shop", COUNTS)?, other.sql("SELECT 1")?),
        ("30000\n5".to_owned(), "1".to_owned())
    );
    Ok(())
}

#[test]
fn a_clone_has_an_eighth_of_the_buffer_pool() -> Result<()> {
    const POOL_MIB: &str = "SELECT @@innodb_buffer_pool_size >> 20";
    let cluster = up("m-pool", &[], &[])?;
    cluster.borealis(&["clone", "small"])?;
    let first: u64 = sql(&cluster, POOL_MIB)?.parse()?;
    assert_eq!(
        typed(&cluster, "small", POOL_MIB)?.parse::<u64>()?,
        (first / 8).max(128)
    );
    Ok(())
}

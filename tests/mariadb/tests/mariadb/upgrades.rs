//! The upgrade from MariaDB 10.11 to 11.8, what differs in that series, and the rollback.

use std::process::Command;

use anyhow::{Result, ensure};
use harness::{Cluster, SOON};
use mariadb_tests::readers::{self, renewals, wait_until_equal};
use mariadb_tests::{Address, Ledger, checked, replace_writer, sql, up};
use test_support::scaled;

use crate::{error_of, typed};

const OBJECTS: &str = "CREATE DATABASE shop; USE shop;
    CREATE TABLE item (id INT PRIMARY KEY, name VARCHAR(40), notes TEXT, code UUID, UNIQUE (notes), FULLTEXT (name));
    INSERT item SELECT seq, CONCAT('näme ', seq), REPEAT(MD5(seq), 9), UUID() FROM seq_1_to_2000;
    CREATE TABLE part (id INT PRIMARY KEY, item INT) WITH SYSTEM VERSIONING PARTITION BY HASH (id) PARTITIONS 3;
    INSERT part SELECT seq, seq FROM seq_1_to_100;
    CREATE TABLE plain (n INT) ENGINE = Aria AS SELECT 7 AS n; CREATE SEQUENCE numbers NOCACHE; DO NEXTVAL(numbers);
    CREATE VIEW few AS SELECT name FROM item WHERE id < 3; CREATE FUNCTION twice(n INT) RETURNS INT RETURN 2 * n;
    CREATE EVENT nightly ON SCHEDULE EVERY 1 DAY DISABLE DO DO 0; CREATE USER clerk; GRANT SELECT ON shop.* TO clerk";
const ANSWERS: &str =
    "USE shop; SELECT name, twice(4) FROM few; SELECT COUNT(*) FROM item WHERE MATCH (name) AGAINST ('näme');
    SELECT next_not_cached_value FROM numbers; SELECT event_name FROM information_schema.events; SHOW GRANTS FOR clerk";
const SERIES: &str = "SELECT SUBSTRING_INDEX(VERSION(), '.', 2)";

fn contents(cluster: &Cluster) -> Result<[String; 2]> {
    Ok([checked(&Address::of(cluster.url())?, "shop")?, sql(cluster, ANSWERS)?])
}

/// Kills the cluster's own server while `mariadb-upgrade` works on it.
fn interrupt_conversion(cluster: &Cluster, has_ended: impl Fn() -> bool) -> Result<()> {
    let instances = cluster.directory().join("instances").display().to_string();
    let finds = |program: &str, signal: &str, pattern: &str| {
        let pattern = format!("^[^ ]*/{program} --defaults-file={instances}/.*{pattern}");
        anyhow::Ok(Command::new("pkill").args([signal, "-f", &pattern]).status()?.success())
    };
    cluster.wait_for("mariadb-upgrade", SOON, |_| {
        Ok(has_ended() || finds("mariadb-upgrade", "-0", "")? && finds("mariadbd", "-9", "--skip-networking")?)
    })?;
    ensure!(!has_ended(), "the upgrade was not interrupted");
    Ok(())
}

fn check_what_differs_in_11_8(cluster: &Cluster) -> Result<()> {
    for setting in ["log_file_write_through", "data_file_write_through", "doublewrite"] {
        let refusal = error_of(sql(cluster, &format!("SET GLOBAL innodb_{setting} = ON")));
        ensure!(refusal.contains("read only variable"), "{refusal}");
    }
    let late = "SET time_zone = 'Europe/Berlin'; SELECT DATE_FORMAT(FROM_UNIXTIME(4118068800), '%Y-%m-%d %H %Z')";
    assert_eq!(sql(cluster, late)?, "2100-06-30 22 CEST");
    let instances = "SELECT COUNT(*) FROM information_schema.replica_host_status";
    assert_eq!(sql(cluster, instances)?, "2");

    // A stock server would rename the events of the second transaction into a binlog file.
    let renewed_count = renewals(cluster, "reader-1")?.len();
    sql(
        cluster,
        "USE shop; CREATE TABLE large (id INT PRIMARY KEY, filler LONGTEXT); SET GLOBAL binlog_large_commit_threshold = 0;
         INSERT large SELECT seq, REPEAT('x', 100000) FROM seq_1_to_120",
    )?;
    wait_until_equal(cluster, "CHECKSUM TABLE shop.large")?;
    let reasons = renewals(cluster, "reader-1")?.split_off(renewed_count);
    ensure!(reasons.iter().all(|why| why.contains("it lags")), "{reasons:?}");

    sql(
        cluster,
        "USE shop; CREATE TABLE near (id INT PRIMARY KEY, v VECTOR(2) NOT NULL, VECTOR INDEX (v));
         INSERT near SELECT seq, VEC_FromText(CONCAT('[', seq, ',1]')) FROM seq_1_to_200",
    )?;
    let nearest = "SELECT id FROM shop.near ORDER BY VEC_DISTANCE_EUCLIDEAN(v, VEC_FromText('[77,1]')) LIMIT 1";
    replace_writer(cluster, &["kill", "writer"])?;
    assert_eq!(sql(cluster, nearest)?, "77");
    wait_until_equal(cluster, nearest)
}

#[test]
fn an_interrupted_upgrade_to_11_8_keeps_every_commit_and_can_be_rolled_back() -> Result<()> {
    let cluster = up("m-upgrade", &[], &["--engine-version", "10.11", "--readers", "1"])?;
    sql(&cluster, OBJECTS)?;
    let password = cluster.directory().join("owner-password");
    std::fs::write(&password, "secret")?;
    let mut command = cluster.borealis_command(&["password", "set-master", "owner", "--restricted"]);
    assert!(command.stdin(std::fs::File::open(password)?).output()?.status.success());
    cluster.back_up_beside()?;
    let (before, address) = (contents(&cluster)?, Address::of(cluster.url())?);
    let ledger = Ledger::start(&address)?;

    std::thread::scope(|scope| {
        let upgrade = scope.spawn(|| cluster.borealis(&["upgrade", "--engine-version", "11.8"]));
        let interrupted = (0..scaled(1, 3)).try_for_each(|_| interrupt_conversion(&cluster, || upgrade.is_finished()));
        upgrade.join().expect("the command has ended").and(interrupted)
    })?;
    ledger.next_commit()?;
    ledger.check()?;
    assert_eq!(readers::endpoint(&cluster)?.sql(SERIES)?, "11.8");
    assert_eq!(contents(&cluster)?, before);
    let converted =
        "SELECT COUNT(show_create_routine_priv) FROM mysql.db; SELECT user FROM mysql.user WHERE user LIKE 'borealis%'";
    assert_eq!(sql(&cluster, converted)?, "1");
    let owner = Address {
        user: "owner".to_owned(),
        password: "secret".to_owned(),
        ..address
    };
    owner.sql("GRANT ALL ON ledger.* TO clerk")?;
    ensure!(error_of(owner.sql("DELETE FROM mysql.db")).contains("denied"));
    check_what_differs_in_11_8(&cluster)?;
    let refusal = cluster.refusal(&["upgrade", "--engine-version", "10.11"])?;
    ensure!(refusal.contains("--rollback"), "{refusal}");

    cluster.borealis(&["backup", "now"])?;
    cluster.borealis(&["restore", "copy"])?;
    let checksums = format!("{SERIES}; CHECKSUM TABLE shop.item, shop.near, ledger.line");
    assert_eq!(typed(&cluster, "copy", &checksums)?, sql(&cluster, &checksums)?);

    cluster.borealis(&["upgrade", "--rollback"])?;
    assert_eq!(
        (sql(&cluster, SERIES)?.as_str(), contents(&cluster)?),
        ("10.11", before)
    );
    wait_until_equal(&cluster, SERIES)
}

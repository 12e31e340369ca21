//! `reload`, `restart` and `password reset` on MariaDB.

use anyhow::Result;
use harness::SOON;
use mariadb_tests::{Address, SMALLEST_POOL, Session, replace_writer, sql, up};

use crate::{error_of, typed};

#[test]
fn a_reload_applies_dynamic_settings_and_a_restart_the_rest() -> Result<()> {
    let cluster = up("m-restart", &[SMALLEST_POOL], &[])?;
    let (file, mut session) = (
        cluster.directory().join("mariadb.cnf"),
        Session::open(&Address::of(cluster.url())?)?,
    );
    for name in [
        "no_such_setting",
        "innodb_lock_wait_timeout",
        "ssl_key",
        "default_storage_engine",
        "default_time_zone",
    ] {
        std::fs::write(&file, format!("{name} = nonsense"))?;
        let refusal = error_of(cluster.borealis(&["restart"]));
        assert!(
            refusal.contains("nothing was restarted") && refusal.contains("nonsense"),
            "{refusal}"
        );
    }

    let values = "SELECT @@global.max_allowed_packet, @@global.slow_query_log, @@init_connect, @@back_log = 77";
    std::fs::write(
        &file,
        "max-allowed-packet = 1M\nslow_query_log\ninit_connect = \"DO 'a'\"\nback_log = 77",
    )?;
    let pending = "pending restart of instance-1: back_log\n";
    cluster.wait_for(pending, SOON, |cluster| {
        Ok(cluster.borealis(&["status"])?.contains(pending))
    })?;
    assert!(cluster.borealis(&["reload"])?.contains(pending));
    assert_eq!(session.sql(values)?, "1048576\t1\tDO 'a'\t0");
    std::fs::write(&file, "back_log = 77")?;
    assert!(cluster.borealis(&["reload"])?.contains(pending));
    assert_eq!(session.sql(values)?, "16777216\t0\t\t0");

    session.sql("CREATE DATABASE shop; CREATE TABLE shop.t (n INT); BEGIN; INSERT INTO shop.t VALUES (7)")?;
    std::thread::scope(|scope| {
        let restart = scope.spawn(|| cluster.borealis(&["restart"]));
        cluster.log_with("agent", "process.restart")?;
        session.sql("DO SLEEP(0.2); COMMIT")?;
        restart.join().expect("it does not panic")
    })?;
    assert_eq!(sql(&cluster, "SELECT n, @@back_log FROM shop.t")?, "7\t77");
    assert!(!cluster.borealis(&["status"])?.contains("pending restart"));
    cluster.wait_for("health", SOON, |cluster| {
        Ok(cluster.borealis(&["status", "--check"])?.trim() == "healthy")
    })?;
    Ok(())
}

#[test]
fn no_statement_or_dump_locks_the_owner_out() -> Result<()> {
    // A dump of accounts contains such a statement.
    const GRANT: &str = "GRANT ALL ON *.* TO other IDENTIFIED BY 'other' WITH GRANT OPTION";
    let mut cluster = up("m-password", &[SMALLEST_POOL], &[])?;
    let (owner, epoch) = (|statements| typed(&cluster, "main", statements), cluster.epoch()?);
    owner(GRANT)?;
    for lockout in [
        "ALTER USER admin IDENTIFIED BY 'forgotten' REQUIRE X509",
        "ALTER USER admin ACCOUNT LOCK PASSWORD EXPIRE",
        "REVOKE ALL, GRANT OPTION FROM admin",
        "RENAME USER admin TO former",
        "SET GLOBAL read_only = 1; DROP USER admin",
        "CREATE USER ''@'127.0.0.1'",
    ] {
        owner(lockout)?;
        assert!(owner(GRANT).is_err(), "{lockout} is no lockout");
        cluster.borealis(&["password", "reset"])?;
        owner(GRANT).expect(lockout);
    }
    assert!(
        error_of(sql(&cluster, "DO 1")).contains("Access denied"),
        "the first password still works"
    );
    assert_eq!(cluster.epoch()?, epoch, "nothing was restarted");

    // A dump of all databases replaces this table, which takes effect at the next start.
    cluster.connect()?;
    sql(&cluster, "DELETE FROM mysql.global_priv WHERE user = 'admin'")?;
    replace_writer(&cluster, &["kill", "writer"])?;
    sql(&cluster, GRANT)?;
    sql(&cluster, "ALTER USER CURRENT_USER() ACCOUNT LOCK")?;
    cluster.borealis(&["restart"])?;
    assert!(
        error_of(sql(&cluster, "DO 1")).contains("locked"),
        "a start has changed an existing account"
    );
    Ok(())
}

#[test]
fn a_planned_failover_and_a_restart_repeat_no_sequence_value() -> Result<()> {
    let cluster = up("m-sequences", &[SMALLEST_POOL], &[])?;
    sql(&cluster, "CREATE DATABASE shop; CREATE SEQUENCE shop.s NOCACHE")?;
    assert_eq!(sql(&cluster, "SELECT NEXTVAL(shop.s)")?, "1");
    for (order, next) in [("failover", "2"), ("restart", "3")] {
        replace_writer(&cluster, &[order])?;
        assert_eq!(sql(&cluster, "SELECT NEXTVAL(shop.s)")?, next, "after a {order}");
    }
    Ok(())
}

//! Commands, settings and the endpoint, as a person meets them.

use std::time::Duration;

use anyhow::Result;
use harness::{Cluster, SOON};
use mariadb_tests::{Address, SMALLEST_POOL, Session, replace_writer, sql, up};

use crate::{error_of, typed};

#[test]
fn commands_know_the_engine_and_refuse_what_it_lacks() -> Result<()> {
    let (mut cluster, beside) = (up("m it's", &[], &[])?, Cluster::up("m-beside", &[])?);
    typed(
        &cluster,
        "main",
        "CREATE DATABASE shop; CREATE TABLE shop.t (n INT PRIMARY KEY); INSERT INTO shop.t VALUES (1)",
    )?;
    assert!(
        cluster
            .borealis(&["kill", "writer"])?
            .starts_with("killed the mariadbd of instance-1")
    );
    assert_eq!(
        typed(&cluster, "main", "SELECT COUNT(*) FROM shop.t")?,
        "1",
        "the endpoint holds the client"
    );
    assert_eq!(cluster.status()?["volume"]["engine"], "mariadb");
    assert_eq!(beside.status()?["volume"]["engine"], "postgresql");
    assert!(cluster.borealis(&["logs", "writer"])?.contains("ready for connections"));
    for (command, said) in [
        (&["psql"][..], "`borealis sql`"),
        (&["up", "--engine", "postgresql"], "runs MariaDB, not PostgreSQL"),
        (&["settings"], "mariadb.cnf"),
    ] {
        let refusal = error_of(cluster.borealis(command));
        assert!(refusal.contains(said) && refusal.contains("hint:"), "{refusal}");
    }
    assert!(error_of(beside.borealis(&["up", "--engine", "mariadb"])).contains("runs PostgreSQL, not MariaDB"));

    let address = Address::of(cluster.url())?;
    let mut session = Session::open(&address)?;
    session.sql("SET GLOBAL max_connections = 210")?;
    let mut many: Vec<Session> = (0..200).map(|_| Session::open(&address)).collect::<Result<_>>()?;
    many.iter_mut()
        .try_for_each(|one| one.sql("SELECT n FROM shop.t").map(drop))?;
    cluster.borealis(&["kill", "proxy"])?;
    assert_eq!(
        session.sql("SELECT COUNT(*) FROM information_schema.processlist WHERE user = 'admin'")?,
        "201"
    );
    drop(many);

    std::fs::write(cluster.directory().join("lib/borealis-mariadb.next"), "no library")?;
    let library = cluster.directory().join("lib/borealis-mariadb.so");
    std::fs::rename(library.with_extension("next"), &library)?;
    cluster.borealis(&["kill", "writer"])?;
    cluster.wait_for("the reason", SOON, |cluster| {
        Ok(cluster.borealis(&["status"])?.contains("is missing or no library"))
    })?;
    cluster.borealis(&["down"])?;
    let stranger = std::net::TcpListener::bind(("127.0.0.1", cluster.port()))?;
    assert!(error_of(cluster.start()).contains("is in use by another program"));
    drop(stranger);
    cluster.start()?;
    assert_eq!(sql(&cluster, "SELECT COUNT(*) FROM shop.t")?, "1");
    Ok(())
}

#[test]
fn settings_are_taken_as_people_save_them_and_wrong_ones_are_named() -> Result<()> {
    let cluster = up(
        "m-settings",
        &[SMALLEST_POOL, "init_connect=SET @said = \"it's # \\\\\""],
        &[],
    )?;
    assert_eq!(
        sql(
            &cluster,
            "SELECT @@init_connect = CONCAT('SET @said = \"it''s # ', CHAR(92, 92), '\"')"
        )?,
        "1"
    );
    let file = cluster.directory().join("mariadb.cnf");
    std::fs::write(
        &file,
        "\u{feff}max-connections = 77\r\nssl = on\r\n[mysqld]\r\nwait_timeout=99",
    )?;
    replace_writer(&cluster, &["kill", "writer"])?;
    assert_eq!(
        sql(&cluster, "SELECT @@max_connections, @@global.wait_timeout")?,
        "77\t99"
    );
    let mut client = std::process::Command::new(harness::program());
    client
        .args(["sql", "--dir"])
        .arg(cluster.directory())
        .args(["--", "--ssl-verify-server-cert", "--ssl-ca"]);
    let output = client
        .arg(cluster.directory().join("tls/ca.crt"))
        .args(["-Ne", "SHOW STATUS LIKE 'ssl_version'"])
        .output()?;
    assert!(
        String::from_utf8_lossy(&output.stdout).contains("TLSv1.3"),
        "{output:?}"
    );

    cluster.configure("proxy", |config| config["hold_ms_max"] = 300.into())?;
    std::fs::write(&file, "no_such_setting = 1")?;
    cluster.borealis(&["kill", "writer"])?;
    cluster.wait_for("the reason", SOON, |cluster| {
        Ok(cluster.borealis(&["status"])?.contains("no_such_setting"))
    })?;
    assert!(error_of(sql(&cluster, "SELECT 1")).contains("there is no writer"));
    std::fs::write(&file, "")?;
    cluster.wait_for("a start by itself", Duration::from_secs(60), |cluster| {
        Ok(sql(cluster, "SELECT 1")? == "1")
    })?;

    cluster.borealis(&["down"])?;
    std::fs::write(&file, "innodb-flush-log-at-trx-commit = 2")?;
    let mut refused = cluster.borealis_command(&["up"]);
    let output = refused.env("BOREALIS_MARIADB_WAIT_TIMEOUT", "7").output()?;
    assert!(!output.status.success());
    assert!(String::from_utf8(output.stderr)?.contains("is set by Borealis: a commit returns"));
    let kept = std::fs::read_to_string(cluster.directory().join("config/mariadb-environment.cnf"))?;
    assert!(
        kept.contains("init_connect"),
        "an `up` that is refused has changed {kept}"
    );
    assert!(
        error_of(up("m-owned", &["innodb_page_size=4k"], &[]).map(drop)).contains("BOREALIS_MARIADB_INNODB_PAGE_SIZE")
    );
    Ok(())
}

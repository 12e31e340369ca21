//! MariaDB starts after statements and settings that keep a stock server from starting.

use std::path::Path;

use anyhow::{Context, Result};
use harness::SOON;
use mariadb_tests::{Address, SMALLEST_POOL, Session, replace_writer, sql, up};
use test_support::MARIADB_PLUGINS;

#[test]
fn it_starts_without_its_commit_coordinator_and_without_a_system_table() -> Result<()> {
    let cluster = up("m-starts", &[SMALLEST_POOL], &[])?;
    sql(
        &cluster,
        "CREATE DATABASE d; CREATE TABLE d.t (n INT PRIMARY KEY); XA START 'x'; INSERT INTO d.t VALUES (1); XA END 'x'; XA PREPARE 'x'",
    )?;
    // A commit then waits between InnoDB's prepare and the binlog.
    let settings = cluster.directory().join("mariadb.cnf");
    std::fs::write(
        &settings,
        "log_bin = bin\nbinlog_commit_wait_count = 2\nbinlog_commit_wait_usec = 600000000\n",
    )?;
    replace_writer(&cluster, &["kill", "writer"])?;
    let mut committing = Session::open(&Address::of(cluster.url())?)?;
    committing.send("INSERT INTO d.t VALUES (2)")?;
    cluster.wait_for("the prepare", SOON, |cluster| {
        Ok(sql(cluster, "SHOW ENGINE INNODB STATUS")?.matches("(PREPARED)").count() == 2)
    })?;
    sql(
        &cluster,
        "FLUSH LOCAL ENGINE LOGS; SET sql_log_bin = 0; DROP TABLE mysql.db",
    )?;
    std::fs::write(&settings, "")?;
    replace_writer(&cluster, &["kill", "writer"])?;
    assert_eq!(
        sql(
            &cluster,
            "XA ROLLBACK 'x'; SELECT n FROM d.t; SELECT COUNT(*) FROM mysql.db"
        )?,
        "2\n0"
    );
    Ok(())
}

#[test]
fn plugins_prevent_neither_a_start_nor_the_new_password_of_a_clone() -> Result<()> {
    let cluster = up("m-plugins", &[SMALLEST_POOL], &[])?;
    // The server's user may be unable to enter the checkout.
    let checkout = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let folder = cluster.directory().with_file_name("plugins");
    std::fs::create_dir(&folder)?;
    for plugin in ["ha_spider.so", "simple_password_check.so"] {
        std::fs::copy(checkout.join(MARIADB_PLUGINS).join(plugin), folder.join(plugin))
            .with_context(|| format!("copy {plugin}, which `make dependencies` unpacks"))?;
    }
    std::fs::write(folder.join("init.sql"), "SET GLOBAL max_connections = 77;\n")?;
    let settings = format!("plugin_dir = {0}\ninit_file = {0}/init.sql\n", folder.display());
    std::fs::write(cluster.directory().join("mariadb.cnf"), settings)?;
    replace_writer(&cluster, &["kill", "writer"])?;
    sql(
        &cluster,
        "INSTALL SONAME 'ha_spider'; INSTALL SONAME 'simple_password_check'",
    )?;
    replace_writer(&cluster, &["kill", "writer"])?;
    let clone = Address::of(&cluster.printed_endpoint(&cluster.borealis(&["clone", "copy"])?)?)?;
    let state = "SELECT support, @@strict_password_validation, @@max_connections FROM information_schema.engines WHERE engine = 'SPIDER'";
    assert_eq!(clone.sql(state)?, "YES\t1\t77");
    Ok(())
}

#[test]
fn a_point_release_is_tested_once_and_a_broken_one_is_refused() -> Result<()> {
    harness::hosts::isolated(|network| {
        // The mount is visible only on this host.
        let host = network.add_host("a")?;
        host.up(&["--engine", "mariadb"])?;
        let installed = host.sql("SELECT SUBSTRING_INDEX(VERSION(), '-', 1)")?;
        // These names have the same length.
        let [working, broken] = ["0", "1"].map(|digit| format!("{}{digit}", &installed[..installed.len() - 1]));
        for (release, edit) in [(&working, ""), (&broken, "s/REVERSE/REVERSX/g")] {
            host.shell(&format!(
                "cd /run/disk; LC_ALL=C sed 's/{installed}-MariaDB/{release}-MariaDB/g; {edit}' /usr/sbin/mariadbd >{release}
                 chmod 755 {release}"
            ))?;
        }
        let install = |release: &str| host.shell(&format!("mount --bind /run/disk/{release} /usr/sbin/mariadbd"));
        host.sql("CREATE DATABASE d; CREATE TABLE d.t AS SELECT 7")?;
        install(&working)?;
        for is_tested in [true, false] {
            let output = host.shell("borealis down; env -u BOREALIS_UNTESTED_MARIADB borealis up 2>&1")?;
            assert_eq!(
                output.contains(&format!("testing MariaDB {working}")),
                is_tested,
                "{output}"
            );
        }
        assert_eq!(host.sql("SELECT * FROM d.t")?, "7");
        install(&broken)?;
        let refusal = host.shell("borealis down; ! env -u BOREALIS_UNTESTED_MARIADB borealis up 2>&1")?;
        assert!(refusal.contains("has failed its self-test"), "{refusal}");
        Ok(())
    })
}

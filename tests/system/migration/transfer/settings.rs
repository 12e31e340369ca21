//! The settings of the server, of roles and of functions move with the data.

use std::fs;

use anyhow::Result;
use harness::{Cluster, Session};
use stock_postgresql::{Scratch, command, run};

use super::fixture::{import, json, refused, require_warnings, start_export};

const EFFECTIVE: &str = "SELECT current_setting('default_text_search_config'), current_setting('wal_level'),
    current_setting('search_path'), current_setting('work_mem'), f()";
const EXPECTED: &str = "pg_catalog.english|logical|shop, public|9MB|3s";

#[test]
fn settings_survive_a_restore_an_export_and_an_import() -> Result<()> {
    let (scratch, cluster) = (Scratch::new("settings"), Cluster::up_without_reader("mv-set", &[])?);
    cluster.borealis(&[
        "parameter",
        "set",
        "rds.logical_replication=1",
        "search_path=shop, public",
    ])?;
    cluster.borealis(&["parameter", "set", "--instance", "instance-1", "work_mem=9MB"])?;
    cluster.sql(
        "CREATE EXTENSION amcheck;
        CREATE FUNCTION f() RETURNS text SET aurora_parallel_query = off SET lock_timeout = '3s' RETURN current_setting('lock_timeout');
        CREATE ROLE copier SUPERUSER LOGIN PASSWORD 'secret';
        ALTER ROLE copier SET work_mem = '1MB'; ALTER ROLE copier SET aurora_parallel_query = off",
    )?;
    cluster.back_up_beside()?;
    cluster.borealis(&["snapshot", "create", "now"])?;
    let restored = cluster.borealis_output(&["restore", "restored", "--snapshot", "now"])?;
    assert!(
        String::from_utf8_lossy(&restored.stderr).contains("now apply to all instances: work_mem"),
        "{restored:?}"
    );
    let url = cluster.borealis(&["connection-string", "--cluster", "restored"])?;
    assert_eq!(Session::open(url.trim())?.sql(EFFECTIVE)?, EXPECTED);

    let data = scratch.path("export");
    let report = json(&cluster, &["export", "--to", &data.to_string_lossy()])?;
    require_warnings(
        &report,
        &[
            "aurora_parallel_query of role copier",
            "aurora_parallel_query of function public.f()",
        ],
    )?;
    // As on Debian, a base backup lacks the settings.
    let (inside, outside) = (data.join("postgresql.conf"), scratch.path("outside.conf"));
    fs::write(&outside, fs::read(&inside)?)?;
    fs::write(&inside, "include '../outside.conf'\n")?;
    let stock = start_export(&data)?;
    assert_eq!(stock.query(EFFECTIVE), EXPECTED);
    let source = format!("postgres://copier:secret@/postgres?host={}", data.display());
    assert_eq!(
        Session::open(&import(&cluster, "again", &source)?.0)?.sql(EFFECTIVE)?,
        EXPECTED
    );

    let backup = scratch.path("backup");
    run(command("pg_basebackup")
        .args(["-N", "-c", "fast", "-d", &source, "-D"])
        .arg(&backup));
    fs::write(backup.join("standby.signal"), "")?;
    for (name, value) in [("recovery_target_name", "good"), ("recovery_min_apply_delay", "1h")] {
        fs::write(backup.join("postgresql.auto.conf"), format!("{name} = '{value}'\n"))?;
        refused(
            &cluster,
            &["cluster", "create", "early", "--import", &backup.to_string_lossy()],
            name,
        )?;
    }
    Ok(())
}

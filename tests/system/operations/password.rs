//! `borealis password reset` lets the owner back in, whatever statements and crashes came before.

use std::fs::{self, File};
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, SOON, Session};

/// Each of these, run by another superuser in another database, makes the cluster's URL useless.
const LOCKOUTS: [&[&str]; 6] = [
    &["ALTER ROLE postgres PASSWORD 'forgotten' VALID UNTIL '2001-01-01'"],
    &["ALTER ROLE postgres NOLOGIN NOSUPERUSER NOCREATEROLE CONNECTION LIMIT 0"],
    &[
        "ALTER ROLE ALL SET session_preload_libraries = nowhere",
        "ALTER DATABASE postgres SET local_preload_libraries = nowhere",
    ],
    &[
        "ALTER ROLE postgres RENAME TO former",
        "ALTER ROLE former NOLOGIN NOSUPERUSER",
    ],
    &[
        "DROP DATABASE postgres (FORCE)",
        "DROP ROLE postgres",
        "ALTER DATABASE shop SET role = pg_monitor",
        "ALTER DATABASE shop SET default_transaction_read_only = on",
    ],
    &["UPDATE pg_database SET datallowconn = false"],
];

fn is_superuser(cluster: &Cluster) -> bool {
    cluster
        .sql_at(cluster.url(), "SHOW is_superuser")
        .is_ok_and(|answer| answer == "on")
}

#[test]
fn no_statement_locks_the_owner_out() -> Result<()> {
    let mut cluster = Cluster::up("password", &[])?;
    cluster.script("CREATE ROLE other LOGIN SUPERUSER PASSWORD 'other';\nCREATE DATABASE shop;")?;
    let other = Session::open(&format!("postgres://other:other@127.0.0.1:{}/shop", cluster.port()))?;
    let epoch = cluster.epoch()?;
    for statements in LOCKOUTS {
        statements
            .iter()
            .try_for_each(|statement| other.sql(statement).map(drop))?;
        ensure!(!is_superuser(&cluster), "{statements:?} is no lockout");
        cluster
            .borealis(&["password", "reset", "--keep"])
            .context(statements[0])?;
        ensure!(is_superuser(&cluster), "locked out by {statements:?}");
    }
    assert_eq!(
        other.sql("SELECT rolsuper OR rolcanlogin FROM pg_roles WHERE rolname = 'former'")?,
        "f"
    );

    let (file, chosen) = (cluster.directory().join("chosen"), "it's a:b@c/d\\ 100%ö");
    fs::write(&file, chosen)?;
    let output = cluster
        .borealis_command(&["password", "reset", "--stdin", "--json"])
        .stdin(File::open(file)?)
        .output()?;
    assert_eq!(
        serde_json::from_slice::<serde_json::Value>(&output.stdout)?["password"],
        chosen
    );
    ensure!(!is_superuser(&cluster), "the old password still works");
    cluster.connect()?;
    ensure!(is_superuser(&cluster), "{} does not work", cluster.url());
    ensure!(!(cluster.log("instance-1")? + &cluster.log("agent")?).contains("a:b@c"));
    assert_eq!(cluster.epoch()?, epoch, "nothing was restarted");
    Ok(())
}

#[test]
fn a_reset_that_a_crash_interrupts_is_completed_after_the_next_start() -> Result<()> {
    let mut cluster = Cluster::up("password-crash", &[])?;
    let (old, blocker) = (cluster.url().to_owned(), Session::open(cluster.url())?);
    blocker.sql("BEGIN; LOCK pg_authid IN SHARE MODE")?;
    let mut reset = cluster
        .borealis_command(&["password", "reset"])
        .stderr(Stdio::null())
        .spawn()?;
    cluster.wait_for("the reset to block", SOON, |_| {
        Ok(blocker.sql("SELECT bool_or(NOT granted) FROM pg_locks")? == "t")
    })?;
    cluster.kill_everything()?;
    ensure!(!reset.wait()?.success());
    cluster.start()?;
    cluster.wait_for("the new password", SOON, |cluster| {
        Ok(cluster.endpoint("cluster")? != old)
    })?;
    cluster.connect()?;
    ensure!(is_superuser(&cluster) && Session::open(&old).is_err());
    Ok(())
}

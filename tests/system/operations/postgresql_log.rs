//! What PostgreSQL writes into its log is in the instance's log, whatever clients make it write.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::Cluster;

const SOON: Duration = Duration::from_secs(20);

#[test]
fn the_log_takes_any_text_and_hides_passwords() -> Result<()> {
    let cluster = Cluster::up("any-log", &[])?;
    cluster.share_with(a_login_that_is_not_utf8_and_a_long_statement_do_not_end_the_log)?;
    cluster.share_with(a_failed_statement_stands_in_the_log_without_its_password)
}

fn a_login_that_is_not_utf8_and_a_long_statement_do_not_end_the_log(cluster: &Cluster) -> Result<()> {
    let heard =
        |said: &'static str| cluster.wait_for(said, SOON, |cluster| Ok(cluster.log("instance-1")?.contains(said)));
    let mut stranger = cluster.client_command("psql");
    stranger.args(["-X", "-c", "SELECT 1"]);
    let refused = stranger.env("PGUSER", OsStr::from_bytes(b"nobody\xff")).output()?;
    ensure!(!refused.status.success(), "{refused:?}");
    heard("nobody\u{fffd}")?;
    cluster.sql("DO $$ BEGIN RAISE LOG 'after the stranger'; END $$")?;
    heard("after the stranger")?;
    cluster.sql("DO $$ BEGIN RAISE LOG '%', repeat('long ', 200000) || 'and its end'; END $$")?;
    heard("and its end")?;
    cluster.sql("DO $$ BEGIN RAISE LOG 'after the long line'; END $$")?;
    heard("after the long line")?;
    Ok(())
}

fn a_failed_statement_stands_in_the_log_without_its_password(cluster: &Cluster) -> Result<()> {
    for statement in [
        "ALTER ROLE nobody PASSWORD 'open sesame'",
        "ALTER ROLE postgres PASSWRD 'open sesame'",
        "CREATE USER MAPPING FOR postgres SERVER nowhere OPTIONS (password 'open sesame')",
        "DO $$ BEGIN EXECUTE 'ALTER ROLE nobody PASSWORD ''open sesame'''; END $$",
    ] {
        let output = cluster.client_output("psql", &["-X", "-c", statement])?;
        ensure!(!output.status.success(), "{statement}: it fails");
    }
    cluster.sql("DO $$ BEGIN RAISE LOG 'after the passwords'; END $$")?;
    cluster.wait_for("the last word", SOON, |cluster| {
        Ok(cluster.log("instance-1")?.contains("after the passwords"))
    })?;
    let log = cluster.log("instance-1")?;
    ensure!(!log.contains("sesame"), "a password is in the log");
    ensure!(
        log.contains("ALTER ROLE nobody PASSWORD '***'"),
        "the rest of the statement is not"
    );
    Ok(())
}

//! `borealis password rotate` on PostgreSQL, and on several hosts.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result, ensure};
use harness::wire::encrypted;
use harness::{Cluster, SOON, Session, hosts};
use serde_json::Value;

fn password(cluster: &Cluster, arguments: &str) -> Result<Value> {
    let arguments = Vec::from_iter(["--json", "password"].into_iter().chain(arguments.split(' ')));
    Ok(serde_json::from_str(&cluster.borealis(&arguments)?)?)
}

fn stored(cluster: &Cluster) -> Result<String> {
    Ok(fs::read_to_string(cluster.directory().join("secrets/password"))?
        .trim()
        .to_owned())
}

fn with_password(url: &str, password: &str) -> String {
    format!(
        "postgres://postgres:{password}@{}",
        url.split_once('@').map_or(url, |(_, rest)| rest)
    )
}

/// Any other failure than a wrong password is an error.
fn accepts(url: &str, password: &str) -> Result<bool> {
    match Session::open(&with_password(url, password)) {
        Err(error) if format!("{error:#}").contains("password authentication failed") => Ok(false),
        session => session?.sql("SELECT 1").map(|_| true),
    }
}

#[test]
fn the_previous_password_works_until_its_grace_period_ends() -> Result<()> {
    let cluster = Cluster::up("rotation", &["ssl=on"])?;
    let (writer, reader, first) = (cluster.url(), &cluster.endpoint("reader")?, stored(&cluster)?);
    for invalid in [
        "rotate --grace 31d",
        "rotate --every 1min",
        "rotate --every 0s",
        "schedule --every 1001d",
    ] {
        ensure!(
            password(&cluster, invalid).is_err() && stored(&cluster)? == first,
            "{invalid}"
        );
    }
    let rotated = password(&cluster, "rotate --every 30d --grace 2h")?;
    ensure!(rotated["every_seconds"] == 30 * 86_400 && rotated["grace_seconds"] == 7200);
    let second = stored(&cluster)?;
    ensure!(first != second && rotated["url"] == with_password(writer, &second));
    for url in [writer, reader] {
        ensure!(accepts(url, &second)? && accepts(url, &first)? && !accepts(url, "wrong")?);
        let bound = encrypted(&with_password(url, &first), cluster.directory()) + "&channel_binding=require";
        cluster.sql_at(&bound, "SELECT 1")?;
    }
    cluster.borealis(&["failover"])?;
    ensure!(accepts(writer, &first)? && accepts(writer, &second)?);

    let session = Session::open(writer)?;
    session.sql("ALTER ROLE postgres VALID UNTIL '2001-01-01'")?;
    ensure!(!accepts(writer, &first)?, "the role has expired");
    session.sql("ALTER ROLE postgres VALID UNTIL 'infinity' PASSWORD 'manual'")?;
    ensure!(!accepts(writer, &first)? && !accepts(writer, &second)?);
    password(&cluster, "rotate")?;
    ensure!(accepts(writer, "manual")?);
    password(&cluster, "reset --keep")?;
    ensure!(!accepts(writer, "manual")? && password(&cluster, "schedule")?["grace_ends_at"].is_null());

    let third = stored(&cluster)?;
    password(&cluster, "schedule --every 1s --grace 1s")?;
    cluster.wait_for("a scheduled rotation and its expiry", SOON, |_| {
        Ok(!accepts(writer, &third)?)
    })?;
    ensure!(password(&cluster, "rotate --every off")?["next_rotation_at"].is_null());
    cluster.wait_for("the event", SOON, |_| {
        Ok(cluster.borealis(&["events", "--json"])?.contains("password-rotated"))
    })?;
    let logs = cluster.borealis(&["events"])? + &cluster.log("agent")? + &cluster.log("instance-1")?;
    ensure!(!logs.contains(&second) && !logs.contains("SCRAM-SHA-256$"));
    Ok(())
}

/// The short tier rotates ten times.
#[test]
fn a_hundred_rotations_refuse_no_client() -> Result<()> {
    let cluster = Cluster::up("rotations", &[])?;
    let (reader, is_done) = (cluster.endpoint("reader")?, AtomicBool::new(false));
    let mut history = vec![stored(&cluster)?];
    let connect = |url| {
        while !is_done.load(Ordering::Relaxed) {
            ensure!(accepts(url, &stored(&cluster)?)?, "the stored password was refused");
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let clients = [cluster.url(), &reader].map(|url| scope.spawn(move || connect(url)));
        let rotated = (0..test_support::scaled(10, 100)).try_for_each(|_| {
            password(&cluster, "rotate")?;
            stored(&cluster).map(|new| history.push(new))
        });
        is_done.store(true, Ordering::Relaxed);
        clients
            .into_iter()
            .try_for_each(|client| client.join().expect("no client panics"))
            .and(rotated)
    })?;
    for (age, earlier) in history.iter().rev().take(10).enumerate() {
        assert_eq!(accepts(&reader, earlier)?, age <= 8, "{age} rotations ago");
    }
    password(&cluster, "rotate --grace 0")?;
    for earlier in history.iter().rev().take(2) {
        ensure!(!accepts(&reader, earlier)?);
    }
    Ok(())
}

#[test]
#[ignore = "restarts the cluster four times"]
fn an_interrupted_rotation_locks_nobody_out() -> Result<()> {
    let mut cluster = Cluster::prepare("rotation-crash", &[])?;
    let file = cluster.directory().join("run/crash");
    cluster.set_variable("BOREALIS_TEST_CRASH_FILE", file.to_str().context("a path in UTF-8")?);
    cluster.start()?;
    let await_completion = |cluster: &Cluster, old: &str| {
        cluster.wait_for("the rotation", SOON, |_| {
            Ok(password(cluster, "schedule")?["is_rotating"] == false)
        })?;
        ensure!(accepts(cluster.url(), &stored(cluster)?)? && !accepts(cluster.url(), old)?);
        Ok(())
    };
    for point in ["recorded", "staged", "published", "committed"] {
        let old = stored(&cluster)?;
        fs::write(&file, format!("rotation-{point}"))?;
        ensure!(password(&cluster, "rotate --grace 2s").is_err(), "{point}");
        ensure!(accepts(cluster.url(), &stored(&cluster)?)?, "{point}");
        let await_expiry =
            |cluster: &Cluster| cluster.wait_for("the expiry", SOON, |_| Ok(!accepts(cluster.url(), &old)?));
        if point == "committed" {
            await_expiry(&cluster).context("without the agent")?;
        }
        cluster.kill_everything()?;
        cluster.start()?;
        await_expiry(&cluster)
            .and_then(|_| await_completion(&cluster, &old))
            .context(point)?;
    }

    let (old, reader) = (stored(&cluster)?, cluster.readers()?.remove(0));
    cluster.borealis(&["pause", &reader])?;
    ensure!(
        password(&cluster, "rotate --grace 0").is_err() && stored(&cluster)? == old,
        "a reader lacks the published password"
    );
    let lsn = Session::open(&with_password(cluster.url(), &old))?.sql("SELECT pg_current_wal_flush_lsn()")?;
    cluster.borealis(&["start", &reader])?;
    await_completion(&cluster, &old)?;
    cluster.borealis(&["backtrack", "--to", &lsn])?;
    await_completion(&cluster, &old).context("after a backtrack")
}

#[test]
#[ignore = "takes minutes"]
fn every_host_gets_the_rotated_password_and_the_administrators_name() -> Result<()> {
    hosts::isolated(|network| {
        let [a, b, c] = network.three_hosts(&[])?;
        network.wait_until_redundant()?;
        let old = a.url()?;
        let (credentials, _) = old.split_once('@').context("a URL with a password")?;
        ensure!(a.borealis(&["connection-string"])?.contains(credentials));
        c.borealis(&["password", "rotate", "--every", "30d"])?;
        b.borealis(&["failover"])?;
        a.borealis(&["password", "rotate"])?;
        for host in [&a, &b, &c] {
            ensure!(!host.borealis(&["connection-string"])?.contains(credentials));
            ensure!(host.borealis(&["password", "schedule"])?.contains("every 30d"));
            host.borealis(&["sql", "-c", "SELECT 1"])?;
        }
        b.borealis(&["sql", "--", "-c", "SELECT 1", &format!("{credentials}@/postgres")])?;

        let mut command = a.borealis_command(&["password", "set-master", "postgres", "--restricted"]);
        ensure!(
            command
                .stdin(fs::File::open(a.directory().join("secrets/password"))?)
                .status()?
                .success()
        );
        for host in [&a, &b, &c] {
            ensure!(host.borealis(&["sql", "-c", "SELECT user"])?.contains("rdsadmin"));
        }
        Ok(())
    })
}

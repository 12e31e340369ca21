//! The host's clock is set forward and back, and times still mean what users saw.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, Session, random_below};
use serde_json::Value;

use crate::backup::backups::{Shelf, change, check, check_fork, check_restore};

const HOUR: i64 = 3600;
const STATE: &str = "SELECT count(*), sum(token) FROM entries";

/// A time within or right after a commit of the only client.
struct Moment {
    at: String,
    /// After that commit; before it, too, unless it was acknowledged by then.
    states: Vec<String>,
}

impl Moment {
    fn check(&self, url: &str, way: &str) -> Result<()> {
        let state = Session::open(url)?.sql(STATE)?;
        ensure!(
            self.states.contains(&state),
            "{way} to {}: {state}, not one of {:?}",
            self.at,
            self.states
        );
        Ok(())
    }

    fn check_clone_and_restore(&self, cluster: &Cluster) -> Result<()> {
        for way in ["clone", "restore"] {
            check_fork(cluster, way, &["--at", &self.at], |url| self.check(url, way))?;
        }
        Ok(())
    }
}

/// Commits a hundred rows, and gives so many moments among them.
fn write_entries(cluster: &Cluster, moments_count: usize) -> Result<Vec<Moment>> {
    let (session, mut moments) = (Session::open(cluster.url())?, Vec::new());
    for number in 0..100 {
        let before = session.sql(STATE)?;
        let begun = session.sql("WITH made AS (INSERT INTO entries DEFAULT VALUES) SELECT clock_timestamp()")?;
        let acknowledged = session.sql("SELECT clock_timestamp()")?;
        std::thread::sleep(random_below(Duration::from_millis(2)));
        if number % (100 / moments_count) == 3 {
            let at = session.sql(&format!(
                "SELECT '{begun}'::timestamptz + random() * (clock_timestamp() - '{begun}')"
            ))?;
            let is_in_flight = session.sql(&format!("SELECT '{at}'::timestamptz < '{acknowledged}'"))? == "t";
            let mut states = vec![session.sql(STATE)?];
            states.extend(is_in_flight.then_some(before));
            moments.push(Moment { at, states });
        }
    }
    Ok(moments)
}

/// Gives the cluster a clock of its own, and a function that puts that ahead by some seconds.
fn with_own_clock(cluster: &mut Cluster, shelf: &Shelf) -> Result<impl Fn(i64) -> Result<()> + use<>> {
    let (library, shift) = (shelf.path("clock.so"), shelf.path("shift"));
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/time/shifted_clock.c");
    let compiled = Command::new("cc")
        .args(["-fPIC", "-shared", source, "-o"])
        .arg(&library)
        .status()?;
    ensure!(compiled.success(), "cc has failed");
    cluster.set_variable("LD_PRELOAD", &library.to_string_lossy());
    cluster.set_variable("CLOCK_SHIFT", &shift.to_string_lossy());
    let file = File::create(shift)?;
    let set = move |seconds: i64| Ok(file.write_all_at(&seconds.to_ne_bytes(), 0)?);
    set(0).map(|()| set)
}

#[test]
#[ignore = "takes minutes"]
fn times_before_and_after_a_wrong_clock_are_found_over_its_backtracks_and_failovers() -> Result<()> {
    let (shelf, mut cluster) = (Shelf::new("shelf")?, Cluster::prepare("clock", &[])?);
    let shift = with_own_clock(&mut cluster, &shelf)?;
    cluster.start_with(&["--retention", "3h"])?;
    cluster.sql("CREATE TABLE t (id serial PRIMARY KEY, filler text); CREATE EXTENSION amcheck")?;
    cluster.borealis(&["backup", "to", &shelf.url("shop")])?;
    cluster.borealis(&["backup", "now"])?;
    let mut noted = vec![change(&cluster, 100)?, change(&cluster, 100)?];

    shift(HOUR)?;
    let ahead = change(&cluster, 100)?;
    change(&cluster, 100)?;
    cluster.borealis(&["backtrack", "--to", &noted[0].at])?;
    change(&cluster, 100)?;
    cluster.kill_writer()?;
    check_restore(&cluster, &["--at", &ahead.at], &ahead)?;

    shift(0)?;
    noted.push(change(&cluster, 100)?);
    cluster.kill_writer()?;
    noted.push(change(&cluster, 100)?);
    change(&cluster, 100)?;
    for noted in &noted {
        check_restore(&cluster, &["--at", &noted.at], noted)?;
        check_fork(&cluster, "clone", &["--at", &noted.at], |url| check(url, noted))?;
    }

    // An alert on the backup's age would be blind for as long as this lies ahead.
    let report: Value = serde_json::from_str(&cluster.borealis(&["backup", "--json"])?)?;
    let spans = report["archive"]["spans"].as_array().context("spans")?;
    let until = spans.last().and_then(|span| span["until"].as_str()).context("a span")?;
    assert_eq!(cluster.sql(&format!("SELECT '{until}' < now()"))?, "t", "{report}");
    Ok(())
}

#[test]
fn a_time_that_the_clock_has_jumped_over_when_it_was_put_right_means_the_one_that_it_has_shown() -> Result<()> {
    let (shelf, mut cluster) = (Shelf::new("shelf")?, Cluster::prepare("clock-behind", &[])?);
    let shift = with_own_clock(&mut cluster, &shelf)?;
    cluster.start_with(&["--retention", "3h"])?;
    cluster.sql("CREATE TABLE entries (token bigint DEFAULT random() * 1e15)")?;
    cluster.borealis(&["backup", "to", &shelf.url("shop")])?;
    cluster.borealis(&["backup", "now"])?;
    let mut moments = write_entries(&cluster, 1)?;
    shift(-HOUR)?;
    write_entries(&cluster, 1)?;
    cluster.borealis(&["backup", "now"])?;
    shift(0)?;
    moments.extend(write_entries(&cluster, 1)?);
    (moments.iter()).try_for_each(|moment| moment.check_clone_and_restore(&cluster))?;

    let told = cluster.borealis_output(&["backtrack", "--to", &moments[0].at])?;
    let warning = String::from_utf8(told.stderr)?;
    ensure!(
        told.status.success() && warning.contains("the first passage counts"),
        "{warning}"
    );
    moments[0].check(cluster.url(), "backtrack")
}

#[test]
#[ignore = "takes minutes"]
fn each_of_a_hundred_moments_has_the_commits_that_were_acknowledged_by_then() -> Result<()> {
    let (shelf, mut cluster) = (Shelf::new("shelf")?, Cluster::prepare("moments", &[])?);
    let shift = with_own_clock(&mut cluster, &shelf)?;
    cluster.start_with(&["--retention", "3h", "--readers", "1"])?;
    cluster.sql("CREATE TABLE entries (token bigint DEFAULT random() * 1e15)")?;
    cluster.borealis(&["backup", "to", &shelf.url("shop"), "--every", "1s"])?;
    cluster.borealis(&["backup", "now"])?;
    let mut moments: Vec<Moment> = Vec::new();
    let entries_count = test_support::scaled(1, 5);
    for ahead in [0, HOUR, 0, HOUR, 0] {
        shift(ahead)?;
        let mut own = write_entries(&cluster, entries_count)?;
        cluster.kill_writer()?;
        own.extend(write_entries(&cluster, entries_count)?);
        let earlier = moments.get(moments.len() / 2).unwrap_or(&own[entries_count / 2]);
        cluster.borealis(&["backtrack", "--to", &earlier.at])?;
        earlier.check(cluster.url(), "backtrack")?;
        own.extend(write_entries(&cluster, entries_count)?);
        cluster.wait_until_available()?;
        cluster.replace_writer(&["failover"])?;
        own.extend(write_entries(&cluster, entries_count)?);
        match ahead {
            0 => moments.extend(own),
            // They lie in the future afterwards.
            _ => own
                .iter()
                .try_for_each(|moment| moment.check_clone_and_restore(&cluster))?,
        }
    }
    moments
        .iter()
        .try_for_each(|moment| moment.check_clone_and_restore(&cluster))
}

//! The host's clock is set forward and back, and times still mean what users saw.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use system_tests::{Cluster, endpoint};

use crate::backups::{Shelf, change, check, check_restore};

const HOUR: i64 = 3600;

/// Gives the cluster a clock of its own, and a function that puts that ahead by some seconds.
fn with_own_clock(cluster: &mut Cluster, shelf: &Shelf) -> Result<impl Fn(i64) -> Result<()> + use<>> {
    let (library, shift) = (shelf.path("clock.so"), shelf.path("shift"));
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/system/shifted_clock.c");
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
        check(
            endpoint(&cluster.borealis(&["clone", "then", "--at", &noted.at])?)?,
            noted,
        )?;
        cluster.borealis(&["cluster", "stop", "then"])?;
        cluster.borealis(&["cluster", "remove", "then"])?;
    }

    // An alert on the backup's age would be blind for as long as this lies ahead.
    let report: Value = serde_json::from_str(&cluster.borealis(&["backup", "--json"])?)?;
    let spans = report["archive"]["spans"].as_array().context("spans")?;
    let until = spans.last().and_then(|span| span["until"].as_str()).context("a span")?;
    assert_eq!(cluster.sql(&format!("SELECT '{until}' < now()"))?, "t", "{report}");
    Ok(())
}

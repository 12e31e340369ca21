//! Regions whose clocks are an hour apart.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use harness::hosts::{self, Network};
use harness::regions::{Region, Regions};

const HOUR_SECONDS: i64 = 3600;
const RPO: Duration = Duration::from_secs(5);
const INSERT: &str = "INSERT INTO counted VALUES (random())";
const COUNT: &str = "SELECT count(*) FROM counted";

fn lag(observer: &Region, secondary: &Region) -> Result<Duration> {
    let lag_ms = observer.view()?.regions[secondary.name()].lag_ms;
    lag_ms.map(Duration::from_millis).context("the lag is unknown")
}

/// The lag is neither an hour too long nor stuck at zero, and the RPO holds commits only while the link is cut.
fn check_lag_and_rpo(regions: &Regions, primary: &Region, secondary: &Region) -> Result<()> {
    let began = Instant::now();
    primary.sql(INSERT)?;
    secondary.wait_until_equal(primary, "counted")?;
    for observer in [primary, secondary] {
        observer.wait_for("a short lag", || Ok(lag(observer, secondary)? < RPO / 2))?;
    }
    regions.cut(primary, secondary)?;
    std::thread::scope(|scope| {
        // On a slow machine, this commit may already have to wait.
        let first = scope.spawn(|| primary.sql(INSERT));
        primary.wait_for("the RPO to be exceeded", || Ok(primary.view()?.is_rpo_exceeded))?;
        let held = scope.spawn(|| primary.sql(INSERT));
        std::thread::sleep(RPO / 2);
        assert!(!held.is_finished());
        for observer in [primary, secondary] {
            let lag = lag(observer, secondary)?;
            assert!(
                RPO <= lag && lag <= began.elapsed() + RPO,
                "{lag:?} in {}",
                observer.name()
            );
        }
        regions.heal()?;
        [first, held]
            .into_iter()
            .try_for_each(|commit| commit.join().expect("it does not panic").map(drop))
    })?;
    secondary.wait_until_equal(primary, "counted")
}

fn operate(network: &Network, offset_seconds: i64) -> Result<()> {
    let (regions, [us, eu]) = Regions::boot(network)?;
    eu.set_clock_offset(offset_seconds)?;
    us.host().up(&[])?;
    eu.join(&us, &[])?;
    eu.wait_until_caught_up(&us)?;
    for region in [&us, &eu] {
        region.borealis(&["retention", "30m", "--yes"])?;
    }
    us.sql(&format!("CREATE TABLE counted (value float); {INSERT}"))?;
    let early = us.sql("SELECT pg_current_wal_flush_lsn()")?;
    us.borealis(&["global", "rpo", &format!("{}s", RPO.as_secs())])?;
    for (primary, secondary) in [(&us, &eu), (&eu, &us)] {
        check_lag_and_rpo(&regions, primary, secondary)?;
        primary.borealis(&["global", "switchover", secondary.name()])?;
        primary.wait_until_equal(secondary, "counted")?;
    }
    assert_eq!(us.sql(COUNT)?, "7");

    // The other region's timestamps have not expired history that is minutes old.
    for region in [&us, &eu] {
        region.borealis(&["clone", "early", "--at", &early])?;
        let count = region.borealis(&["psql", "--cluster", "early", "--", "-Atc", COUNT])?;
        assert_eq!(count.trim(), "1", "in {}", region.name());
    }
    Ok(())
}

#[test]
#[ignore = "takes minutes"]
fn a_region_joins_and_takes_over_with_its_clock_an_hour_ahead() -> Result<()> {
    hosts::isolated(|network| operate(network, HOUR_SECONDS))
}

#[test]
#[ignore = "takes minutes"]
fn a_region_joins_and_takes_over_with_its_clock_an_hour_behind() -> Result<()> {
    hosts::isolated(|network| operate(network, -HOUR_SECONDS))
}

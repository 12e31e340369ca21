//! Seeded faults of the links and disks of any host, under load. Commits continue during each, and none is lost.

use std::time::Duration;

use anyhow::{Context, Result};
use chaos::random::Random;
use harness::hosts::{self, Ledger, Network};

use super::site::{FAULTS, Site};

const COMMITS_COUNT: usize = 20;
/// Short faults end in the middle of a failover.
const FAULT_DURATION_MAX: Duration = Duration::from_secs(12);

fn run(network: &Network, engine: &str, readers: &str) -> Result<()> {
    let Some(mut site) = Site::start(network, engine, readers)? else {
        return Ok(());
    };
    let mut random = Random::of_part(test_support::seed(), engine.len() as u64);
    let ledger = Ledger::start(network, 3)?;
    for _ in 0..test_support::scaled(1, 5) {
        let mut faults = FAULTS;
        random.shuffle(&mut faults);
        for fault in faults {
            let (writer, any) = (
                network.writer_host()?,
                random.pick(&site.hosts).context("a host")?.clone(),
            );
            let victim = if random.percent(50) { writer.clone() } else { any };
            let (duration, is_endured) = (random.duration(Duration::ZERO..FAULT_DURATION_MAX), random.percent(70));
            let what = format!("{fault:?} on {victim:?} for {duration:?}, with the writer on {writer:?}");
            eprintln!("{what}");
            site.inject(&victim, fault)?;
            std::thread::sleep(duration);
            if is_endured {
                ledger.wait_for_more(COMMITS_COUNT).with_context(|| what.clone())?;
            }
            site.repair(&victim, fault)?;
            network
                .wait_until_redundant()
                .with_context(|| format!("after {what}"))?;
            ledger.wait_for_more(COMMITS_COUNT)?;
        }
    }
    ledger.settle(network)
}

#[test]
#[ignore = "takes minutes"]
fn postgresql_without_a_reader_survives_random_faults_of_links_and_disks() -> Result<()> {
    hosts::isolated(|network| run(network, "postgresql", "0"))
}

#[test]
#[ignore = "takes minutes"]
fn mariadb_with_a_reader_survives_random_faults_of_links_and_disks() -> Result<()> {
    hosts::isolated(|network| run(network, "mariadb", "1"))
}

#[test]
#[ignore = "takes minutes"]
fn mysql_with_a_reader_survives_random_faults_of_links_and_disks() -> Result<()> {
    let Some(server) = test_support::mysql_server() else {
        return Ok(());
    };
    hosts::isolated(|network| {
        network.set_variable("BOREALIS_MYSQLD", &server);
        run(network, "mysql --engine-version 8.4", "1")
    })
}

//! The primary region is lost with commits that no other region has, and returns after a failover.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::SOON;
use harness::hosts;
use harness::regions::{Region, Regions};

use super::absence::{exceed_journals, logged, start_with_small_journals};

const TOTALS: &str = "SELECT concat(count(*) - 2 * max(id), ' ', sum(amount), ' ', max(id)) FROM bank.moves";

/// What the primary had acknowledged.
struct Commits {
    /// The secondary is known to have these.
    replicated: u64,
    all: u64,
}

/// Kills the primary under load, some commits after the link was cut. Transaction N inserts two rows with the ID N.
fn lose_primary(regions: &Regions, us: &Region, eu: &Region, while_cut: impl Fn() -> Result<()>) -> Result<Commits> {
    us.sql("CREATE SCHEMA bank; CREATE TABLE bank.moves (id bigint, amount int)")?;
    let (acknowledged, mut session) = (Arc::new(AtomicU64::new(0)), us.host().connect(SOON)?);
    let counter = acknowledged.clone();
    // The client is not joined, because it notices the loss of a whole host only after a timeout.
    std::thread::spawn(move || {
        (1..).try_for_each(|id| {
            let insert = format!("INSERT INTO bank.moves VALUES ({id},");
            session.sql(&format!("BEGIN; {insert} 1); {insert} -1); COMMIT"))?;
            counter.store(id, Ordering::SeqCst);
            std::thread::sleep(Duration::from_millis(20));
            anyhow::Ok(())
        })
    });
    let commit_more = || {
        let wanted = acknowledged.load(Ordering::SeqCst) + 20;
        us.wait_for("more commits", || Ok(wanted <= acknowledged.load(Ordering::SeqCst)))
            .map(|()| wanted)
    };
    let replicated = commit_more()?;
    commit_more()?;
    eu.wait_until_caught_up(us)?;
    regions.cut(us, eu)?;
    while_cut()?;
    commit_more()?;
    us.kill()?;
    Ok(Commits {
        replicated,
        all: acknowledged.load(Ordering::SeqCst),
    })
}

/// The number of transactions in a cluster, which must be complete and without a gap.
fn transactions(region: &Region, cluster: &str, client_options: &str) -> Result<u64> {
    let totals = region.borealis(&["sql", "--cluster", cluster, "--", client_options, TOTALS])?;
    Ok(totals
        .trim()
        .strip_prefix("0 0 ")
        .with_context(|| format!("{cluster} has {totals}"))?
        .parse()?)
}

fn fail_over(eu: &Region) -> Result<String> {
    let outcome = eu.json(&["global", "failover", "eu", "--allow-data-loss"])?;
    Ok(outcome["lsn"]
        .as_str()
        .context("the position of the failover")?
        .to_owned())
}

/// Waits until the old primary follows, and checks its only clone.
fn check_surplus(us: &Region, eu: &Region, commits: &Commits, client_options: &str) -> Result<u64> {
    let kept = transactions(eu, "main", client_options)?;
    ensure!(
        (commits.replicated..commits.all).contains(&kept),
        "{kept} of {} are left",
        commits.all
    );
    us.wait_until_caught_up(eu)?;
    assert_eq!(us.global()?["surplus"]["cluster"], "main-surplus-1");
    ensure!(commits.all <= transactions(us, "main-surplus-1", client_options)?);
    ensure!(!us.borealis(&["cluster", "list"])?.contains("surplus-2"));
    assert_eq!(
        us.borealis(&["events", "--json"])?
            .matches("global-surplus-kept")
            .count(),
        1
    );
    Ok(kept)
}

#[test]
fn a_lost_primary_returns_with_its_surplus_and_follows() -> Result<()> {
    hosts::isolated(|network| {
        let (regions, [us, eu]) = Regions::start(network, &[], &["--headless"])?;
        let commits = lose_primary(&regions, &us, &eu, || Ok(()))?;
        let position = fail_over(&eu)?;
        regions.heal()?;
        us.reboot()?;
        let kept = check_surplus(&us, &eu, &commits, "-Atc")?;
        assert_eq!(us.global()?["surplus"]["after_lsn"], position);
        us.borealis(&["clone", "then", "--from", "main-surplus-1", "--at", &position])?;
        assert_eq!(transactions(&us, "then", "-Atc")?, kept);
        eu.sql("DELETE FROM bank.moves WHERE id % 3 = 0")?;
        us.wait_until_equal(&eu, "bank.moves")
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_mariadb_surplus_is_cloned_once_although_the_agent_dies() -> Result<()> {
    hosts::isolated(|network| {
        let (regions, [us, eu]) = Regions::start(network, &["--engine", "mariadb"], &[])?;
        let commits = lose_primary(&regions, &us, &eu, || Ok(()))?;
        fail_over(&eu)?;
        us.reboot()?;
        us.crash_at("job-creating-volume-end")?;
        regions.heal()?;
        us.wait_for_crash()?;
        us.reboot()?;
        let kept = check_surplus(&us, &eu, &commits, "-Ne")?;
        eu.borealis(&["global", "switchover", "us"])?;
        assert_eq!(transactions(&us, "main", "-Ne")?, kept);
        Ok(())
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_primary_whose_gc_horizon_has_passed_the_failover_is_seeded_again() -> Result<()> {
    hosts::isolated(|network| {
        let (regions, [us, eu]) = start_with_small_journals(network, &[], &["--headless"])?;
        us.borealis(&["retention", "0", "--yes"])?;
        let commits = lose_primary(&regions, &us, &eu, || exceed_journals(&us))?;
        fail_over(&eu)?;
        regions.heal()?;
        us.reboot()?;
        check_surplus(&us, &eu, &commits, "-Atc")?;
        assert_eq!(logged(&us, "transfer.end")?.len(), 1);
        eu.sql("DELETE FROM bank.moves WHERE id % 3 = 0")?;
        us.wait_until_equal(&eu, "bank.moves")
    })
}

//! `borealis global rpo`.

use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Result;
use harness::hosts::{self, Network};
use harness::regions::{Region, Regions, State};

const RPO: Duration = Duration::from_secs(4);
const INSERT: &str = "INSERT INTO shop.sale VALUES (1)";

fn insert(region: &Region) -> JoinHandle<Result<String>> {
    let region = region.clone();
    std::thread::spawn(move || region.sql(INSERT))
}

/// Starts a commit, and checks that it waits while reads do not.
fn held_commit(primary: &Region) -> Result<JoinHandle<Result<String>>> {
    let commit = insert(primary);
    std::thread::sleep(RPO);
    assert_eq!(primary.sql("SELECT max(amount) FROM shop.sale")?, "1");
    assert!(!commit.is_finished() && primary.view()?.is_rpo_exceeded);
    Ok(commit)
}

fn hold_and_release(network: &Network, up: &[&str]) -> Result<()> {
    let (regions, [us, eu]) = Regions::start(network, up, &["--headless"])?;
    eu.borealis(&["global", "rpo", &format!("{}s", RPO.as_secs())])?;
    us.sql(&format!(
        "CREATE SCHEMA shop; CREATE TABLE shop.sale (amount int); {INSERT}"
    ))?;
    let exceed = || {
        eu.wait_until_caught_up(&us)?;
        regions.cut(&us, &eu)?;
        // On a slow machine, this commit may already have to wait.
        insert(&us);
        us.wait_for("the RPO to be exceeded", || Ok(us.view()?.is_rpo_exceeded))
    };

    exceed()?;
    let commit = held_commit(&us)?;
    regions.heal()?;
    commit.join().expect("it does not panic")?;

    exceed()?;
    let commit = held_commit(&us)?;
    us.borealis(&["kill", "writer"])?;
    let outcome = commit.join().expect("it does not panic");
    assert!(
        outcome.is_err(),
        "the next writer has acknowledged a commit that no secondary has"
    );

    us.reboot()?;
    us.wait_for_state(State::Writing)?;
    let commit = held_commit(&us)?;
    assert_eq!(us.json(&["global", "rpo", "off"])?["is_rpo_exceeded"], false);
    commit.join().expect("it does not panic")?;
    assert!(!us.view()?.is_rpo_exceeded);
    Ok(())
}

#[test]
fn postgresql_commits_wait_for_the_rpo_also_after_a_restart() -> Result<()> {
    hosts::isolated(|network| hold_and_release(network, &["--readers", "0"]))
}

#[test]
#[ignore = "takes minutes"]
fn mariadb_commits_wait_for_the_rpo_also_after_a_restart() -> Result<()> {
    hosts::isolated(|network| hold_and_release(network, &["--engine", "mariadb"]))
}

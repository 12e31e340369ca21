//! The metadata store loses its leader, its disk, its majority and its latest data, while clients keep a ledger.

use anyhow::{Context, Result, ensure};
use harness::hosts::{self, DIRECTORY, DISK, Host, Ledger, Network};
use serde_json::Value;

const CLIENTS_COUNT: usize = 2;
const COMMITS_COUNT: usize = 20;

fn describe(host: &Host) -> Result<Value> {
    Ok(serde_json::from_str(&host.borealis(&["metadata", "--json"])?)?)
}

/// Returns the leader's host.
fn wait_for_three_voters(network: &Network, host: &Host) -> Result<Host> {
    let mut leader = None;
    network.wait_for("three voters", || {
        let store = describe(host)?;
        let members = store["members"].as_array().context("members")?;
        leader = network
            .hosts()
            .into_iter()
            .find(|host| host.name().is_ok_and(|name| store["leader"] == name));
        Ok(leader.is_some()
            && members.len() == 3
            && members
                .iter()
                .all(|one| one["voter"] == true && one["reachable"] == true))
    })?;
    leader.context("the leader")
}

fn change_store(network: &Network, host: &Host, tag: &str) -> Result<()> {
    network.wait_for("a change of the store", || host.borealis(&["tag", tag]).map(|_| true))
}

fn on_each(hosts: &[Host], arguments: &[&str]) -> Result<()> {
    hosts.iter().try_for_each(|host| host.borealis(arguments).map(drop))
}

fn require_undisturbed(ledger: &Ledger) -> Result<()> {
    ledger.wait_for_more(COMMITS_COUNT)?;
    ensure!(
        ledger.last_error().is_none(),
        "a client was disturbed: {:?}",
        ledger.last_error()
    );
    Ok(())
}

#[test]
#[ignore = "takes minutes"]
fn a_writer_that_loses_only_etcd_goes_on() -> Result<()> {
    hosts::isolated(|network| {
        let hosts = network.three_hosts(&[])?;
        let ledger = Ledger::start(network, CLIENTS_COUNT)?;
        let leader = wait_for_three_voters(network, &hosts[0])?;
        leader.borealis(&["kill", "etcd"])?;
        change_store(network, &leader, "leader=killed")?;
        wait_for_three_voters(network, &leader)?;
        require_undisturbed(&ledger)?;

        on_each(&hosts, &["stop", "etcd"])?;
        for host in &hosts {
            network.wait_for("the outage", || Ok(describe(host)?["available"] == false))?;
            let refusal = host.refusal(&["tag", "store=absent"])?;
            ensure!(refusal.contains("metadata store is unavailable"), "{refusal}");
            ensure!(host.sql("SELECT 1")?.trim() == "1");
            require_undisturbed(&ledger)?;
        }
        on_each(&hosts, &["start", "etcd"])?;
        change_store(network, &leader, "store=back")?;
        require_undisturbed(&ledger)?;
        ledger.settle(network)
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_member_with_a_full_or_lost_disk_is_bypassed_and_rebuilt() -> Result<()> {
    hosts::isolated(|network| {
        let [host, ..] = network.three_hosts(&["--readers", "0"])?;
        let ledger = Ledger::start(network, CLIENTS_COUNT)?;
        host.borealis(&["stop", "etcd"])?;
        // The sparse copy lacks the space that etcd has reserved for its log.
        host.shell(&format!(
            "cd {DIRECTORY}/etcd/data-*; mkdir {DISK}/small; mount -t tmpfs -o size=8m small {DISK}/small
             cp -a --sparse=always member/. {DISK}/small; mount --bind {DISK}/small member"
        ))?;
        host.borealis(&["start", "etcd"])?;
        wait_for_three_voters(network, &host)?;
        harness::expect_restart("etcd");
        host.shell(&format!("! cat /dev/zero > {DISK}/small/filler"))?;
        let mut changes_count = 0;
        network.wait_for("the member's failure", || {
            changes_count += 1;
            host.borealis(&["tag", &format!("changes={changes_count}")])?;
            let log = host.log("etcd")?;
            Ok(log.contains("no space left") && log.contains("etcd has ended"))
        })?;
        change_store(network, &host, "disk=full")?;
        require_undisturbed(&ledger)?;

        host.borealis(&["stop", "etcd"])?;
        host.shell(&format!(
            "cd {DIRECTORY}/etcd; rm -r data-*/member/*; umount data-*/member; rm -r data-*"
        ))?;
        network.wait_for("a new member", || {
            Ok(host.log("control")?.matches("etcd.join").count() == 2)
        })?;
        network.wait_for("its start", || host.borealis(&["start", "etcd"]).map(|_| true))?;
        wait_for_three_voters(network, &host)?;
        require_undisturbed(&ledger)?;
        ledger.settle(network)
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_lost_majority_is_recovered_and_its_members_rejoin() -> Result<()> {
    hosts::isolated(|network| {
        let [a, b, c] = network.three_hosts(&["--readers", "0"])?;
        let ledger = Ledger::start(network, CLIENTS_COUNT)?;
        let refusal = b.refusal(&["metadata", "recover", "--yes"])?;
        ensure!(refusal.contains("is available"), "{refusal}");
        change_store(network, &b, "before=loss")?;
        c.kill()?;
        a.borealis(&["stop", "etcd"])?;
        network.wait_for("the outage", || Ok(describe(&b)?["available"] == false))?;
        ledger.wait_for_more(COMMITS_COUNT)?;

        b.borealis(&["metadata", "recover", "--yes"])?;
        ledger.wait_for_more(COMMITS_COUNT)?;
        change_store(network, &a, "after=recovery")?;
        c.reboot()?;
        network.wait_for("the stopped member", || a.borealis(&["start", "etcd"]).map(|_| true))?;
        wait_for_three_voters(network, &c)?;
        ensure!(describe(&c)?["recoveries"] == 1);
        network.wait_for("both tags", || {
            Ok(c.borealis(&["tag"])?.lines().eq(["after=recovery", "before=loss"]))
        })?;
        ledger.settle(network)
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_store_that_is_older_than_the_volume_is_corrected_from_the_segments() -> Result<()> {
    harness::expect_restart(harness::INSTANCES);
    hosts::isolated(|network| {
        let hosts = network.three_hosts(&[])?;
        let ledger = Ledger::start(network, CLIENTS_COUNT)?;
        let while_stopped = |script: &str| {
            on_each(&hosts, &["stop", "control"])?;
            on_each(&hosts, &["stop", "etcd"])?;
            for host in &hosts {
                host.shell(&format!("cd {DIRECTORY}; {script}"))?;
            }
            on_each(&hosts, &["start", "etcd"])?;
            on_each(&hosts, &["start", "control"])?;
            wait_for_three_voters(network, &hosts[0])
        };
        while_stopped(&format!("mkdir {DISK}/old; cp -a etcd/data-* {DISK}/old"))?;
        network.wait_until_redundant()?;
        hosts[0].borealis(&["failover", "--yes"])?;
        hosts[0].borealis(&["storage", "add", "--zone", "a"])?;
        hosts[0].borealis(&["storage", "drain", "storage-1", "--yes"])?;
        ledger.wait_for_more(COMMITS_COUNT)?;

        while_stopped(&format!(
            "rm -r etcd/data-* control/snapshot.json; mv {DISK}/old/* etcd"
        ))?;
        let recovered = hosts[1].borealis(&["metadata", "recover", "--force", "--yes"])?;
        ensure!(recovered.contains("updated the descriptor"), "{recovered}");
        ledger.wait_for_more(COMMITS_COUNT)?;
        network.wait_until_redundant()?;
        ledger.settle(network)
    })
}

//! Segments spread over hosts and disks under load, become full, and are rebuilt after the worst loss that they survive.

use anyhow::{Context, Result, ensure};
use harness::hosts::{self, DISK, Host, Ledger, Network};

const CLIENTS_COUNT: usize = 2;
const COMMITS_COUNT: usize = 20;
const ROWS_COUNT: &str = "5000";

/// Starts the first host, with a table that the ledger never writes to, so that its pages have to be copied.
fn start(network: &Network) -> Result<(Host, Ledger)> {
    let first = network.add_host("a")?;
    first.up(&["--readers", "0"])?;
    first.sql(&format!(
        "CREATE TABLE cold AS SELECT generate_series(1, {ROWS_COUNT}) AS id"
    ))?;
    Ok((first, Ledger::start(network, CLIENTS_COUNT)?))
}

fn join(network: &Network, inviter: &Host, zone: &str, arguments: &[&str]) -> Result<Host> {
    let host = network.add_host(zone)?;
    host.join(inviter, arguments).map(|_| host)
}

/// Waits until all segments are full, none is moving, and the data survives this loss.
fn wait_until_spread(network: &Network, loss: &str) -> Result<()> {
    network.wait_for("six full segments in their final places", || {
        let status = network.status()?;
        let (tolerance, volume) = (&status["fault_tolerance"], &status["volume"]);
        let survived = tolerance["data"]
            .as_array()
            .context("the losses that the data survives")?;
        let is_settled = tolerance["moving"] == false && volume["segments"] == "full";
        ensure!(
            is_settled && survived.iter().any(|one| one == loss),
            "{tolerance} {volume}"
        );
        Ok(true)
    })
}

fn verify(network: &Network, ledger: Ledger) -> Result<()> {
    ledger.wait_for_more(COMMITS_COUNT)?;
    ensure!(network.sql("SELECT count(*) FROM cold")?.trim() == ROWS_COUNT);
    ledger.settle(network)
}

#[test]
#[ignore = "takes minutes"]
fn six_hosts_become_full_and_are_repaired_after_losing_a_zone_and_one_host() -> Result<()> {
    hosts::isolated(|network| {
        let (first, ledger) = start(network)?;
        let survivor = join(network, &first, "b", &[])?;
        join(network, &first, "c", &[])?;
        network.wait_until_redundant()?;
        join(network, &first, "c", &[])?;
        // Only the first of these has a vote in the metadata store, which therefore keeps its majority.
        let lost = [
            first,
            join(network, &survivor, "a", &[])?,
            join(network, &survivor, "b", &[])?,
        ];
        wait_until_spread(network, "zone-and-host")?;
        ledger.wait_for_more(COMMITS_COUNT)?;

        lost.iter().try_for_each(Host::cut)?;
        lost.iter().try_for_each(Host::destroy)?;
        for host in &lost {
            let arguments = ["host", "remove", &host.name()?, "--yes"];
            network.wait_for("the removal of a lost host", || {
                survivor.borealis(&arguments).map(|_| true)
            })?;
        }
        // The survivor's second node completes a write quorum before any host is replaced.
        ledger.wait_for_more(COMMITS_COUNT)?;
        for host in &lost {
            join(network, &survivor, host.zone(), &[])?;
        }
        wait_until_spread(network, "zone-and-host")?;
        network.wait_until_redundant()?;
        verify(network, ledger)
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_tail_segment_becomes_full_on_its_own_node_if_its_zone_has_no_other() -> Result<()> {
    hosts::isolated(|network| {
        let (first, ledger) = start(network)?;
        let disks = [1, 2, 3].map(|number| format!("--disk={DISK}/disk-{number}"));
        let disks = disks.each_ref().map(String::as_str);
        join(network, &first, "b", &disks[..2])?;
        join(network, &first, "c", &disks)?;
        wait_until_spread(network, "host")?;
        network.wait_until_redundant()?;
        first.borealis(&["cluster", "create", "second"])?;
        first.destroy()?;
        verify(network, ledger)
    })
}

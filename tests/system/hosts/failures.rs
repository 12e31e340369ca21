//! Hosts and links fail under load. No acknowledged commit is lost, and none that was reported as failed appears.

use std::time::Duration;

use anyhow::{Context, Result};
use harness::hosts::{self, Host, Ledger, Network};
use harness::random_below;

const CLIENTS_COUNT: usize = 6;
/// So many new commits show that the cluster works.
const COMMITS_COUNT: usize = 50;
/// Longer than the read lease and the failure timeout, so that the cluster has to react.
const FAULT_DURATION: Duration = Duration::from_secs(8);

/// The writer's host, followed by the two others.
fn writer_first(network: &Network, hosts: &[Host; 3]) -> Result<[Host; 3]> {
    let (writer, mut hosts) = (network.writer_host()?, hosts.clone());
    hosts.sort_by_key(|host| *host != writer);
    Ok(hosts)
}

/// Adds a host in the zone of a dead one, removes the dead one, and waits for the repair.
fn replace(network: &Network, dead: &Host) -> Result<Host> {
    let (survivor, new) = (network.writer_host()?, network.add_host(dead.zone())?);
    new.join(&survivor, &[])?;
    survivor.borealis(&["host", "remove", &dead.name()?, "--yes"])?;
    network.wait_until_redundant().map(|()| new)
}

/// Commits must succeed while the current fault lasts, and the cluster must be healthy again after it.
fn endure_and_heal(network: &Network, ledger: &Ledger) -> Result<()> {
    std::thread::sleep(FAULT_DURATION);
    ledger.wait_for_more(COMMITS_COUNT)?;
    network.heal()?;
    network.wait_until_redundant()?;
    ledger.wait_for_more(COMMITS_COUNT).map(drop)
}

#[test]
fn one_host_grows_to_three_and_survives_partitions_without_stale_reads_and_the_loss_of_the_writers_host() -> Result<()>
{
    hosts::isolated(|network| {
        let [a, b, c] = network.add_three_hosts()?;
        a.up(&[])?;
        let ledger = Ledger::start(network, 3)?;
        for host in [b, c] {
            ledger.wait_for_more(COMMITS_COUNT)?;
            host.join(&a, &[])?;
        }
        network.wait_until_redundant()?;
        super::lease::cut_off_writers(network, "postgresql")?;
        super::partial_failures::close_the_port(network, &ledger)?;
        network.wait_until_redundant()?;
        ledger.wait_for_more(COMMITS_COUNT)?;
        network.writer_host()?.destroy()?;
        ledger.wait_for_more(COMMITS_COUNT)?;
        ledger.settle(network)
    })
}

fn replace_every_host(network: &Network, engine: &str) -> Result<()> {
    let hosts = network.three_hosts(&["--engine", engine])?;
    let ledger = Ledger::start(network, CLIENTS_COUNT)?;
    for host in &hosts {
        ledger.wait_for_more(COMMITS_COUNT)?;
        host.destroy()?;
        ledger
            .wait_for_more(COMMITS_COUNT)
            .with_context(|| format!("without {host:?}"))?;
        replace(network, host).with_context(|| format!("replace {host:?}"))?;
    }
    ledger.settle(network)
}

#[test]
#[ignore = "takes minutes"]
fn every_host_of_postgresql_is_destroyed_and_replaced() -> Result<()> {
    hosts::isolated(|network| replace_every_host(network, "postgresql"))
}

#[test]
#[ignore = "takes minutes"]
fn every_host_of_mariadb_is_destroyed_and_replaced() -> Result<()> {
    hosts::isolated(|network| replace_every_host(network, "mariadb"))
}

#[test]
#[ignore = "takes minutes"]
fn commits_continue_during_partitions() -> Result<()> {
    // Each pair is a blocked direction. Host 0 has the writer.
    const PARTITIONS: [(&str, &[(usize, usize)]); 6] = [
        ("the writer cannot send", &[(0, 1), (0, 2)]),
        ("the writer cannot receive", &[(1, 0), (2, 0)]),
        ("the writer is isolated", &[(0, 1), (0, 2), (1, 0), (2, 0)]),
        ("the writer cannot send to one host", &[(0, 1)]),
        ("the other hosts are separated", &[(1, 2), (2, 1)]),
        ("another host is isolated", &[(2, 0), (2, 1), (0, 2), (1, 2)]),
    ];
    hosts::isolated(|network| {
        let hosts = network.three_hosts(&[])?;
        let ledger = Ledger::start(network, CLIENTS_COUNT)?;
        for (description, directions) in PARTITIONS {
            let hosts = writer_first(network, &hosts)?;
            for (from, to) in directions {
                network.block(&hosts[*from], &hosts[*to])?;
            }
            endure_and_heal(network, &ledger).context(description)?;
        }
        ledger.settle(network)
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_flapping_link_and_packet_loss_lose_no_commit() -> Result<()> {
    hosts::isolated(|network| {
        let hosts = network.three_hosts(&[])?;
        let ledger = Ledger::start(network, CLIENTS_COUNT)?;
        for _ in 0..3 {
            let writer = network.writer_host()?;
            for _ in 0..4 {
                writer.isolate()?;
                std::thread::sleep(random_below(Duration::from_secs(4)));
                writer.heal()?;
                std::thread::sleep(random_below(Duration::from_secs(2)));
            }
            ledger.wait_for_more(COMMITS_COUNT)?;
        }
        network.wait_until_redundant()?;

        let [writer, other, _] = writer_first(network, &hosts)?;
        writer.lose_packets(1)?;
        other.lose_packets(1)?;
        ledger.wait_for_more(20 * COMMITS_COUNT)?;
        writer.cut()?;
        endure_and_heal(network, &ledger).context("a failover with packet loss")?;
        ledger.settle(network)
    })
}

#[test]
#[ignore = "takes minutes"]
fn hosts_with_ipv6_and_clocks_ten_minutes_apart_fail_over() -> Result<()> {
    hosts::isolated(|network| {
        let hosts = [
            network.add_ipv6_host("a")?,
            network.add_ipv6_host("b")?,
            network.add_ipv6_host("c")?,
        ];
        hosts[1].set_clock_offset(600)?;
        hosts[2].set_clock_offset(-600)?;
        network.form_cluster(&hosts, &[])?;
        let ledger = Ledger::start(network, CLIENTS_COUNT)?;
        for host in &hosts {
            ledger.wait_for_more(COMMITS_COUNT)?;
            host.kill()?;
            ledger
                .wait_for_more(COMMITS_COUNT)
                .with_context(|| format!("without {host:?}"))?;
            host.reboot()?;
            network.wait_until_redundant()?;
        }
        ledger.settle(network)
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_host_that_returns_after_it_was_replaced_changes_nothing() -> Result<()> {
    hosts::isolated(|network| {
        network.three_hosts(&[])?;
        let ledger = Ledger::start(network, CLIENTS_COUNT)?;
        ledger.wait_for_more(COMMITS_COUNT)?;
        let old = network.writer_host()?;
        old.cut()?;
        ledger.wait_for_more(COMMITS_COUNT)?;
        let new = replace(network, &old)?;
        let epoch = new.status()?["volume"]["epoch"].as_u64().context("the epoch")?;
        let assert_harmless = || -> Result<()> {
            std::thread::sleep(FAULT_DURATION);
            let psql = format!("timeout 5 psql -X {} -c 'TABLE ledger.entry'", old.url()?);
            assert!(old.shell(&psql).is_err(), "the removed host answers a query");
            ledger.wait_for_more(COMMITS_COUNT)?;
            let status = new.status()?;
            assert_eq!(status["volume"]["epoch"], epoch);
            assert_eq!(status["hosts"].as_array().map(Vec::len), Some(3));
            Ok(())
        };

        // It returns first with its processes, and then after a reboot. `up` may refuse to start, or wait in vain.
        old.heal()?;
        assert_harmless()?;
        old.kill()?;
        old.boot()?;
        old.shell("timeout 15 borealis up || true")?;
        assert_harmless()?;

        old.kill()?;
        network.wait_until_redundant()?;
        ledger.settle(network)
    })
}

#[test]
#[ignore = "needs four hosts"]
fn a_writer_without_a_quorum_is_replaced_although_another_host_is_lost() -> Result<()> {
    hosts::isolated(|network| {
        let [a, b, _] = network.three_hosts(&["--readers", "2"])?;
        let lost = network.add_host("c")?;
        lost.join(&a, &[])?;
        // Four segments have moved to the second and the third host before.
        network.wait_for("a segment on the fourth host", || {
            Ok(4 < a.log("instance-1")?.matches("outcome=Replaced").count())
        })?;
        network.wait_until_redundant()?;
        let ledger = Ledger::start(network, 4)?;
        // The writer keeps three segments, and only two of the others can report its silence.
        lost.kill()?;
        network.partition(&a, &b)?;
        network.wait_for("a failover", || Ok(network.writer_host()?.address() != a.address()))?;
        ledger.wait_for_more(20)?;
        network.heal()?;
        ledger.settle(network)
    })
}

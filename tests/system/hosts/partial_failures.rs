//! The writer's host stays up, but its disk or its link fails. Commits resume without an operator, and none is lost.

use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::hosts::{self, Host, Ledger, Network};
use serde_json::Value;

use super::site::{FAULTS, Fault, GATEWAY, LARGE, Site};

const COMMITS_COUNT: usize = 20;

fn writer(observer: &Host) -> Result<Value> {
    let status = observer.status()?;
    let mut instances = status["instances"].as_array().context("the instances")?.iter();
    instances
        .find(|one| one["role"] == "writer")
        .cloned()
        .context("the writer")
}

/// The state in `host list`.
fn has_state(observer: &Host, host: &Host, state: &str) -> Result<bool> {
    let (list, name) = (observer.borealis(&["host", "list"])?, host.name()?);
    Ok(list.lines().any(|line| line.starts_with(&name) && line.contains(state)))
}

/// Injects a fault into the writer's host, and waits until another host commits. Returns the failed host and a sound one.
fn survive(
    network: &Network,
    ledger: &Ledger,
    name: &str,
    inject: impl FnOnce(&Host) -> Result<()>,
) -> Result<[Host; 2]> {
    network.wait_until_redundant()?;
    let old = network.writer_host()?;
    let other = network
        .hosts()
        .into_iter()
        .find(|host| *host != old)
        .context("another host")?;
    let sql = |text: &str| other.connect(Duration::from_secs(1))?.sql(text);
    let server = ["SELECT pg_postmaster_start_time()", "SELECT @@hostname"]
        .into_iter()
        .find(|query| other.sql(query).is_ok());
    let server = server.context("the writer does not answer")?;
    let (before, began) = (other.sql(server)?, Instant::now());
    eprintln!("{name} begins at {}", old.shell("date -u +%T.%3N")?.trim());
    inject(&old)?;
    let mut elapsed = Duration::ZERO;
    network.wait_for(&format!("a commit of another writer after {name}"), || {
        ensure!(sql(server)? != before, "the old writer answers");
        other.sql("UPDATE ledger.entry SET filler = concat(filler, 'y') WHERE id < 5")?;
        elapsed = began.elapsed();
        Ok(writer(&other)?["host"] != old.name()?)
    })?;
    eprintln!("{name}: another writer commits after {elapsed:.1?}");
    ledger.wait_for_more(COMMITS_COUNT)?;
    network.wait_for("a status that shows the fault", || {
        Ok(other.status()?["health"]["state"] == "degraded")
    })?;
    Ok([old, other])
}

fn fails_check(network: &Network, host: &Host, path: &str) -> Result<()> {
    let request = format!(
        "bash -c 'exec 3<>/dev/tcp/127.0.0.1/5481; printf \"GET {path} HTTP/1.0\\r\\n\\r\\n\" >&3; cat <&3' || echo ' 503 '"
    );
    network.wait_for(&format!("a failure of {path}"), || {
        Ok(host.shell(&request)?.contains(" 503 "))
    })
}

/// The writer keeps its lease, but no client of another host reaches it.
pub(super) fn close_the_port(network: &Network, ledger: &Ledger) -> Result<()> {
    let [old, _] = survive(network, ledger, "a closed incoming port", |host| {
        host.drop_incoming(GATEWAY)
    })?;
    fails_check(network, &old, "/writer")?;
    network.heal()
}

/// Only the storage nodes of this host get the log of a large statement.
fn lose_large_commit(host: &Host) -> Result<JoinHandle<Result<String>>> {
    let mut session = host.connect(Duration::from_secs(2))?;
    host.drop_outgoing(LARGE)?;
    let rows = Vec::from_iter((1_000_000_001..1_000_000_500).map(|id| format!("({id}, md5('{id}'))"))).join(",");
    Ok(std::thread::spawn(move || {
        session.sql(&format!("INSERT INTO ledger.entry VALUES {rows}"))
    }))
}

/// A commit waits for no local sync, so this writer may stay.
fn slow_down_the_disk(network: &Network, site: &mut Site, ledger: &Ledger) -> Result<()> {
    network.wait_until_redundant()?;
    let host = network.writer_host()?;
    site.inject(&host, Fault::SlowDisk)?;
    let (began, mut longest) = (Instant::now(), Duration::ZERO);
    while began.elapsed() < Duration::from_secs(20) {
        longest = longest.max(ledger.wait_for_more(1)?);
    }
    eprintln!("SlowDisk: the longest wait for a commit is {longest:.1?}");
    site.repair(&host, Fault::SlowDisk)
}

fn break_links_and_disks(network: &Network, engine: &str, readers: &str) -> Result<()> {
    let Some(mut site) = Site::start(network, engine, readers)? else {
        return Ok(());
    };
    let ledger = Ledger::start(network, 3)?;
    for fault in FAULTS.into_iter().filter(|fault| *fault != Fault::SlowDisk) {
        let mut insert = None;
        let [old, other] = survive(network, &ledger, &format!("{fault:?}"), |host| match fault {
            Fault::LostLargeOutgoingPackets => lose_large_commit(host).map(|thread| insert = Some(thread)),
            _ => site.inject(host, fault),
        })?;
        fails_check(network, &old, "/writer")?;
        if let Some(insert) = insert {
            let result = insert.join().expect("the session does not panic");
            ensure!(result.is_err(), "a commit without a quorum was acknowledged");
        }
        match fault {
            Fault::FullDisk => network.wait_for("the state of the disk", || has_state(&other, &old, "disk-failed"))?,
            Fault::ClosedOutgoingPort | Fault::LostLargeIncomingPackets | Fault::LostLargeOutgoingPackets => {
                fails_check(network, &old, "/ready")?;
                old.heal()?;
                network.wait_for("the host's probation", || has_state(&other, &old, "recovering"))?;
            }
            _ => {}
        }
        site.repair(&old, fault)?;
    }
    survive(network, &ledger, "a requested failover during a fault", |host| {
        host.drop_outgoing(LARGE)?;
        let other = network.hosts().into_iter().find(|other| other != host);
        other.context("another host")?.borealis(&["failover"]).map(drop)
    })?;
    network.heal()?;
    slow_down_the_disk(network, &mut site, &ledger)?;
    network.wait_until_redundant()?;
    ledger.settle(network)
}

/// The processes compete with all daemons of both clusters, and a transaction stays open throughout.
#[test]
#[ignore = "takes minutes"]
fn saturated_cpus_and_a_long_transaction_cause_no_failover() -> Result<()> {
    hosts::isolated(|network| {
        let [host, ..] = network.three_hosts(&[])?;
        host.borealis(&["cluster", "create", "other", "--engine", "mariadb"])?;
        network.wait_until_redundant()?;
        let epochs = || {
            let status = |name| host.borealis(&["status", "--json", "--cluster", name]);
            let epoch = |name| anyhow::Ok(serde_json::from_str::<Value>(&status(name)?)?["volume"]["epoch"].as_u64());
            ["main", "other"]
                .map(|name| epoch(name)?.context("an epoch"))
                .into_iter()
                .collect::<Result<Vec<_>>>()
        };
        let (ledger, before) = (Ledger::start(network, 6)?, epochs()?);
        let mut transaction = host.connect(harness::SOON)?;
        transaction.sql("BEGIN; INSERT INTO ledger.entry VALUES (1000000000, '')")?;
        let (seconds, count) = (
            test_support::scaled(30, 600),
            4 * std::thread::available_parallelism()?.get(),
        );
        network.writer_host()?.shell(&format!(
            "for n in $(seq {count}); do setsid -w timeout {seconds} sh -c 'while :; do :; done' & done; wait"
        ))?;
        transaction.sql("COMMIT")?;
        network.wait_until_redundant()?;
        assert_eq!(epochs()?, before);
        ledger.settle(network)
    })
}

#[test]
#[ignore = "takes minutes"]
fn postgresql_leaves_a_host_with_a_broken_link_or_disk() -> Result<()> {
    hosts::isolated(|network| break_links_and_disks(network, "postgresql", "1"))
}

#[test]
#[ignore = "takes minutes"]
fn mariadb_leaves_a_host_with_a_broken_link_or_disk() -> Result<()> {
    hosts::isolated(|network| break_links_and_disks(network, "mariadb", "0"))
}

//! The writer's host stays up, but its disk or its link fails. Commits resume without an operator, and none is lost.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::ext4::Ext4Disk;
use harness::hosts::{self, Host, Ledger, Network};
use serde_json::Value;

const LARGE: &str = "ip length > 1400";
const GATEWAY: &str = "tcp dport 5480";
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

fn break_links(network: &Network, ledger: &Ledger) -> Result<()> {
    type Fault = fn(&Host) -> Result<()>;
    close_the_port(network, ledger)?;
    let faults: [(&str, Fault); 3] = [
        ("a closed outgoing port", |host| host.drop_outgoing(GATEWAY)),
        ("the loss of large outgoing packets", |host| {
            let mut session = host.connect(Duration::from_secs(2))?;
            host.drop_outgoing(LARGE)?;
            // Only this host's storage nodes get this log.
            let rows = Vec::from_iter((1..500).map(|id| format!("(-{id}, md5('{id}'))"))).join(",");
            ensure!(session.sql(&format!("INSERT INTO ledger.entry VALUES {rows}")).is_err());
            Ok(())
        }),
        ("the loss of large incoming packets", |host| host.drop_incoming(LARGE)),
    ];
    for (name, fault) in faults {
        let [old, other] = survive(network, ledger, name, fault)?;
        fails_check(network, &old, "/ready")?;
        network.heal()?;
        network.wait_for("the host's probation", || has_state(&other, &old, "recovering"))?;
    }
    survive(network, ledger, "30% packet loss", |host| host.lose_packets(30))?;
    network.heal()?;
    survive(network, ledger, "a requested failover during a fault", |host| {
        host.drop_outgoing(LARGE)?;
        let other = network.hosts().into_iter().find(|other| other != host);
        other.context("another host")?.borealis(&["failover"]).map(drop)
    })?;
    network.heal()
}

fn break_links_and_disks(network: &Network, engine: &str, readers: &str) -> Result<()> {
    let hosts = network.add_three_hosts()?;
    let Some(mut disks) = hosts.iter().map(Host::use_ext4).collect::<Result<Option<Vec<_>>>>()? else {
        return Ok(());
    };
    let index = |host: &Host| hosts.iter().position(|one| one == host).context("an unknown host");
    // Any daemon may exit when its disk fails.
    crash_check::expect_restart("");
    for _ in 0..3 {
        crash_check::expect_crash("PANIC:  could not write to log file");
        crash_check::expect_crash("was terminated by signal 6");
    }
    network.form_cluster(&hosts, &["--engine", engine, "--readers", readers])?;
    let ledger = Ledger::start(network, 3)?;
    break_links(network, &ledger)?;

    let [old, other] = survive(network, &ledger, "a full disk", |host| disks[index(host)?].fill(0))?;
    network.wait_for("the state of the disk", || has_state(&other, &old, "disk-failed"))?;
    disks[index(&old)?].free()?;
    for (name, fault) in [
        ("a failed disk", Ext4Disk::fail as fn(&_) -> _),
        ("a read-only disk", Ext4Disk::make_read_only),
    ] {
        let [old, _] = survive(network, &ledger, name, |host| fault(&disks[index(host)?]))?;
        fails_check(network, &old, "/writer")?;
        old.kill()?;
        disks[index(&old)?].repair()?;
        old.reboot()?;
    }

    // A commit waits for no local sync, so this writer may stay.
    network.wait_until_redundant()?;
    let slow = &mut disks[index(&network.writer_host()?)?];
    if let Err(why) = slow.throttle(10) {
        test_support::skip(format_args!("it needs to throttle a loop device: {why:#}"));
    } else {
        let (began, mut longest) = (Instant::now(), Duration::ZERO);
        while began.elapsed() < Duration::from_secs(20) {
            longest = longest.max(ledger.wait_for_more(1)?);
        }
        eprintln!("a slow disk: the longest wait for a commit is {longest:.1?}");
        slow.throttle(0)?;
    }
    network.wait_until_redundant()?;
    ledger.settle(network)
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

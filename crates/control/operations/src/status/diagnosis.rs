//! The checks of `borealis doctor`. They change nothing, and one that cannot run does not keep the others from running.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use anyhow::Result;
use cluster_config::setup::{certificates, disks};
use cluster_records::addresses::{self, AddressBook};
use cluster_records::hosts::{self, Hosts};
use cluster_records::layout::Cluster;
use control_api::Error;
use control_api::engine::EngineName;
use control_api::membership::HostRole;
use control_api::monitoring::ListAlarms;
use control_api::status::{Diagnose, Diagnosis, Finding, GetStatus, HealthState, Level, Loss, Role, Status};
use control_api::storage::ListStorageNodes;
use daemon_clients::agent_protocol::HostCondition;
use jiff::{SignedDuration, Timestamp};
use units::{ByteCount, disk_reserve_bytes};

use crate::context::{Context, Query, block_on};
use crate::encryption::description::export_warning;
use crate::membership::listing;

const CLOCK_SKEW_MAX: SignedDuration = SignedDuration::from_secs(1);
const CERTIFICATE_NOTICE: Duration = Duration::from_secs(30 * 24 * 3600);
/// A backup may be this much older than its interval.
const BACKUP_DELAY_SECONDS_MAX: u64 = 300;
const SYNC_US_MAX: u64 = 100_000;

type Check = fn(&Facts<'_>, &mut Problems) -> Result<()>;

const CHECKS: [(&str, Check); 12] = [
    ("health", health),
    ("redundancy", redundancy),
    ("links", links),
    ("disks", disks),
    ("clocks", clocks),
    ("versions", versions),
    ("certificates", certificate),
    ("backup", backup),
    ("keys", keys),
    ("access", access),
    ("isolation", isolation),
    ("alarms", alarms),
];

struct Facts<'a> {
    context: &'a Context<'a>,
    status: Status,
    hosts: Option<Hosts>,
    /// The answers of the hosts, and the period in which they were given.
    conditions: BTreeMap<String, HostCondition>,
    asked: [Timestamp; 2],
}

/// Each with its remedy.
#[derive(Default)]
struct Problems(Vec<(Level, String, String)>);

impl Problems {
    fn warn(&mut self, message: impl Into<String>, remedy: impl Into<String>) {
        self.0.push((Level::Warning, message.into(), remedy.into()));
    }

    fn error(&mut self, message: impl Into<String>, remedy: impl Into<String>) {
        self.0.push((Level::Error, message.into(), remedy.into()));
    }
}

impl Query for Diagnose {
    fn run(self, context: &Context<'_>) -> Result<Diagnosis> {
        let (status, hosts, began) = (GetStatus.run(context)?, Hosts::load(context.home)?, Timestamp::now());
        let conditions = hosts
            .as_ref()
            .map(|hosts| block_on(listing::conditions(context.home, hosts)));
        let facts = Facts {
            context,
            status,
            hosts,
            conditions: conditions.transpose()?.unwrap_or_default(),
            asked: [began, Timestamp::now()],
        };
        let mut findings = Vec::new();
        // The other checks need the daemons.
        for (name, check) in CHECKS
            .into_iter()
            .filter(|(name, _)| !facts.status.is_down() || *name == "health")
        {
            let mut problems = Problems::default();
            if let Err(error) = check(&facts, &mut problems) {
                problems.error(
                    format!("it cannot be checked: {}", Error::from(error).message),
                    "Correct that, and run this command again.",
                );
            }
            let finding = |level, message, remedy| Finding {
                check: name.to_owned(),
                level,
                message,
                remedy,
            };
            findings.extend(problems.0.is_empty().then(|| finding(Level::Ok, None, None)));
            findings.extend(
                problems
                    .0
                    .into_iter()
                    .map(|(level, message, remedy)| finding(level, Some(message), Some(remedy))),
            );
        }
        Ok(Diagnosis { findings })
    }
}

fn health(Facts { status, .. }: &Facts<'_>, problems: &mut Problems) -> Result<()> {
    let remedy = match &status.health.hints[..] {
        [] => "This may end by itself. `borealis status` has the details.".to_owned(),
        hints => format!("{}.", hints.join("; ")),
    };
    if status.health.state != HealthState::Healthy {
        problems.error(status.health.to_string(), remedy);
    }
    for difference in &status.settings_differences {
        problems.warn(difference, "Run `borealis reload`.");
    }
    for instance in status
        .instances
        .iter()
        .filter(|one| one.pending_restart.as_ref().is_some_and(|names| !names.is_empty()))
    {
        problems.warn(
            format!("{} has settings that wait for a restart", instance.name),
            "Run `borealis restart`.",
        );
    }
    Ok(())
}

fn redundancy(Facts { status, .. }: &Facts<'_>, problems: &mut Problems) -> Result<()> {
    if !status
        .fault_tolerance
        .as_ref()
        .is_some_and(|tolerance| tolerance.service.contains(&Loss::Host))
    {
        problems.warn(
            "the cluster does not survive the loss of a host",
            "Run a host in each of three zones; `borealis host invite` adds one.",
        );
    }
    let is_postgresql = status
        .volume
        .as_ref()
        .is_some_and(|volume| volume.engine == EngineName::Postgresql);
    if is_postgresql
        && status
            .instances
            .iter()
            .all(|instance| instance.role != Some(Role::Reader))
    {
        problems.warn("there is no reader to fail over to", "Run `borealis reader add`.");
    }
    Ok(())
}

/// The gateways' heartbeats include large packets, so a link that drops those counts as broken.
fn links(facts: &Facts<'_>, problems: &mut Problems) -> Result<()> {
    for (name, host) in facts.hosts.iter().flat_map(|hosts| &hosts.members) {
        let cut_off = facts
            .conditions
            .iter()
            .filter(|(_, from)| from.unreachable.contains(name));
        let sources = Vec::from_iter(cut_off.map(|(from, _)| from.as_str()));
        if !sources.is_empty() {
            problems.error(
                format!("{name} is not reachable from {}", sources.join(", ")),
                format!(
                    "Check that it runs, that {} is open, and that the path carries packets of the hosts' MTU.",
                    host.gateway_address()
                ),
            );
        }
    }
    Ok(())
}

fn disks(facts: &Facts<'_>, problems: &mut Problems) -> Result<()> {
    for (name, condition) in &facts.conditions {
        if let Some(error) = &condition.disk_error {
            problems.error(
                format!("{name} cannot write to its directory: {error}"),
                "Free space there, or replace the host.",
            );
        }
    }
    let cluster = facts.context.host()?;
    for node in cluster
        .storage
        .iter()
        .filter(|node| hosts::is_local(facts.hosts.as_ref(), &node.host))
    {
        if let Some(folder) = disks::awaited_folder(facts.context.home, &cluster, node) {
            problems.error(
                format!("{} waits for {}", node.name, folder.display()),
                "Mount its disk. If the data is lost, create that folder for the daemons' user.",
            );
        }
    }
    for node in ListStorageNodes
        .run(facts.context)?
        .storage
        .iter()
        .filter(|node| node.alive)
    {
        let (name, total) = (&node.name, node.disk_total_bytes.unwrap_or(0));
        let free = total.saturating_sub(node.disk_used_bytes.unwrap_or(0));
        if free < total / 10 + disk_reserve_bytes(total) {
            problems.warn(
                format!("the disk of {name} has {} left", ByteCount(free)),
                "Enlarge it, drop data, or add a node with `borealis storage add --disk`.",
            );
        }
        if let Some(us) = node.sync_us.filter(|us| SYNC_US_MAX < *us) {
            problems.warn(
                format!("a sync takes {} ms on {name}", us / 1000),
                format!("Add a node on a faster disk, and run `borealis storage drain {name}`."),
            );
        }
    }
    Ok(())
}

fn clocks(facts: &Facts<'_>, problems: &mut Problems) -> Result<()> {
    let [earliest, latest] = facts.asked;
    for (name, time) in facts
        .conditions
        .iter()
        .filter_map(|(name, condition)| Some((name, condition.time?.0)))
    {
        let skew = earliest.duration_since(time).max(time.duration_since(latest));
        if CLOCK_SKEW_MAX < skew {
            problems.warn(
                format!("the clock of {name} differs from this host's by {} s", skew.as_secs()),
                "Synchronize all hosts with NTP.",
            );
        }
    }
    Ok(())
}

fn versions(facts: &Facts<'_>, problems: &mut Problems) -> Result<()> {
    for (name, condition) in &facts.conditions {
        if condition.version.as_deref() != Some(env!("CARGO_PKG_VERSION")) {
            problems.warn(
                format!("{name} runs another release of Borealis"),
                "Install the same release on all hosts, and run `borealis upgrade`.",
            );
        }
    }
    let series = Cluster::load(&facts.context.layout()?)?.series();
    let members = facts.hosts.iter().flat_map(|hosts| &hosts.members);
    let mut with_servers = members.filter(|(_, host)| host.roles.contains(&HostRole::Compute));
    let Some((first, reference)) = with_servers.next() else {
        return Ok(());
    };
    for (name, host) in with_servers {
        if let Some(difference) = host.software.mismatch(&reference.software, series) {
            problems.warn(
                format!("{name} differs from {first}: {difference}"),
                "Install the same packages on both.",
            );
        }
    }
    Ok(())
}

/// The certificates between hosts renew themselves, and an expired one breaks its links.
fn certificate(facts: &Facts<'_>, problems: &mut Problems) -> Result<()> {
    const REMEDY: &str = "Replace it, and run `borealis reload`.";
    let expires_within =
        |period| certificates::is_expired_at(facts.context.home.directory(), SystemTime::now() + period);
    if expires_within(Duration::ZERO)? {
        problems.error("tls/server.crt has expired", REMEDY);
    } else if expires_within(CERTIFICATE_NOTICE)? {
        problems.warn("tls/server.crt expires within 30 days", REMEDY);
    }
    Ok(())
}

fn backup(Facts { status, .. }: &Facts<'_>, problems: &mut Problems) -> Result<()> {
    let Some(backup) = &status.backup else {
        problems.warn(
            "the cluster has no backup",
            "Run `borealis backup to s3://BUCKET/PREFIX`.",
        );
        return Ok(());
    };
    if backup.shares_disk {
        problems.warn(
            "the backup is on the cluster's disk, and would be lost with it",
            "Run `borealis backup to s3://BUCKET/PREFIX`.",
        );
    } else if backup.url.starts_with("file:") {
        problems.warn(
            "the backup is in a directory",
            "Make sure that it is on another system, or use a bucket.",
        );
    }
    let Some(report) = &backup.archive else {
        problems.error(
            "the backup process does not answer",
            "Run `borealis start backup`, and read `borealis logs backup`.",
        );
        return Ok(());
    };
    for trouble in &report.troubles {
        problems.error(format!("the backup is failing ({})", trouble.task), &trouble.hint);
    }
    let age = report
        .spans
        .last()
        .map(|span| Timestamp::now().duration_since(span.until.0).as_secs().unsigned_abs());
    if age.is_none_or(|age| backup.every_seconds.saturating_add(BACKUP_DELAY_SECONDS_MAX) < age) {
        problems.warn("no recent state can be restored", "Run `borealis backup now`.");
    }
    Ok(())
}

fn keys(facts: &Facts<'_>, problems: &mut Problems) -> Result<()> {
    if let Some(warning) = export_warning(facts.context.home) {
        problems.warn(
            warning,
            "Run `borealis encryption export-key FILE`, and keep that file on another system.",
        );
    }
    Ok(())
}

fn access(facts: &Facts<'_>, problems: &mut Problems) -> Result<()> {
    let (home, cluster) = (facts.context.home, Cluster::load(&facts.context.layout()?)?);
    let network = cluster.allow.applied_to(&home.network()?);
    let book = AddressBook::load(home, network.clone())?;
    if network.range().is_some()
        && cluster
            .routes()
            .iter()
            .any(|route| book.remote(&route.address).is_none())
    {
        problems.warn(
            "endpoint-range has no address left for an endpoint of this cluster",
            "Set a larger range, and restart with `borealis down` and `borealis up`.",
        );
    }
    if !network.has_own_addresses() && addresses::standard_port_holder(&cluster, &home.clusters()?).is_some() {
        problems.warn(
            "another cluster has the standard port, so the AWS API reports this one at a loopback address",
            "Set `endpoint-range`, and restart with `borealis down` and `borealis up`.",
        );
    }
    if network.is_remote() && !network.require_tls {
        problems.warn(
            "remote clients need no TLS",
            "Restart with `borealis up --require-tls on`.",
        );
    }
    if network.is_remote()
        && !cluster.exposure.is_private
        && network.allow.iter().any(|allowed| allowed.prefix_len() == 0)
    {
        problems.warn(
            "clients may log in from any address",
            "Restart with `borealis up --allow NETWORK`.",
        );
    }
    Ok(())
}

fn isolation(facts: &Facts<'_>, problems: &mut Problems) -> Result<()> {
    for instance in &facts.status.instances {
        if let Some(reason) = instance
            .isolation
            .as_ref()
            .and_then(|isolation| isolation.reason.as_ref())
        {
            problems.warn(
                format!("the database server of {} is not isolated: {reason}", instance.name),
                "Remove that cause, and restart its host as root with `borealis down` and `borealis up --isolation on`.",
            );
        }
    }
    Ok(())
}

fn alarms(facts: &Facts<'_>, problems: &mut Problems) -> Result<()> {
    if ListAlarms
        .run(facts.context)?
        .iter()
        .all(|alarm| alarm.definition.targets.alarm.is_empty())
    {
        problems.warn("no alarm has a destination", "Run `borealis alarm notify URL`.");
    }
    Ok(())
}

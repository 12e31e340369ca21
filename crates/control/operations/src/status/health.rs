//! Sums up a cluster's status in one word, with the reasons.

use std::collections::BTreeSet;

use control_api::backups::Backup;
use control_api::global::{GlobalDatabase, Region, RegionState};
use control_api::instances::State;
use control_api::status::{Health, HealthState, Instance, Quorum, Role, Status, Storage};
use control_api::word;
use daemons::members::LAG_MS_MAX;

use crate::membership::survival;

/// A secondary region that is further behind needs attention.
const REGION_LAG_MS_MAX: u64 = 30_000;

/// `is_stopped` says that `cluster stop` has stopped the cluster. A pending restart does not affect its health.
pub(super) fn assess(status: &Status, is_stopped: bool) -> Health {
    let (outages, impairments) = (outages(status), impairments(status));
    // A missing key explains the other reasons.
    let keys = Vec::from_iter(status.encryption.waiting_for.clone());
    let (state, reasons) = if status.is_down() {
        (HealthState::Stopped, vec!["no process is running".to_owned()])
    } else if is_stopped {
        (
            HealthState::Stopped,
            vec!["`borealis cluster stop` has stopped it".to_owned()],
        )
    } else if !outages.is_empty() {
        (HealthState::Unavailable, [keys, outages, impairments].concat())
    } else if !keys.is_empty() || !impairments.is_empty() {
        (HealthState::Degraded, [keys, impairments].concat())
    } else {
        (HealthState::Healthy, Vec::new())
    };
    let summary = survival::summary(&status.hosts, status.fault_tolerance.as_ref());
    Health {
        state,
        reasons,
        hints: super::hints::of(status, state),
        summary,
    }
}

/// Why a new client of the cluster endpoint cannot commit.
fn outages(status: &Status) -> Vec<String> {
    let Some(volume) = &status.volume else {
        return Vec::new();
    };
    let writer = match best_writer(status) {
        Some(one) if one.is_receiver => instance_problem(&format!("the receiver {}", one.name), one),
        Some(writer) => instance_problem(&format!("the writer {}", writer.name), writer),
        None => Some("no instance is the writer".to_owned()),
    };
    let quorum = (volume.quorum.write == Quorum::Lost).then(|| "the volume has no write quorum".to_owned());
    let stall = best_writer(status).and_then(|writer| {
        Some(format!(
            "{} has been unable to commit for {} s",
            writer.name,
            writer.stalled_ms? / 1000
        ))
    });
    let proxy = status
        .proxy
        .as_ref()
        .and_then(|proxy| state_problem("the proxy", proxy.state, None));
    let rpo = status.global.as_ref().filter(|global| global.is_rpo_exceeded);
    let rpo = rpo.map(|_| "commits wait, because every secondary region is further behind than the RPO".to_owned());
    [quorum.or(stall), writer, proxy, rpo].into_iter().flatten().collect()
}

/// The writer. Of several, it is one that is available, if any is.
fn best_writer(status: &Status) -> Option<&Instance> {
    let writers = status
        .instances
        .iter()
        .filter(|instance| instance.role == Some(Role::Writer));
    writers.min_by_key(|writer| writer.state != State::Available)
}

/// What reduces redundancy or needs attention, while commits may still succeed.
fn impairments(status: &Status) -> Vec<String> {
    let (mut reasons, volume) = (host_problems(status), status.volume.as_ref());
    // An operator may stop the API process permanently, but without it no alarm is evaluated.
    if matches!(status.api.state, State::Failed | State::Unresponsive) {
        reasons.extend(state_problem("the API process", status.api.state, None));
    }
    // One reason stands for all daemons of a host that is unreachable or was removed.
    let is_present = |name: &Option<String>| status.has_reachable_host(name.as_deref());
    let is_missing = |node: &Storage| volume.is_some_and(|volume| volume.quorum.missing.contains(&node.name));
    reasons.extend(
        status
            .storage
            .iter()
            .filter(|node| is_present(&node.host))
            .filter_map(|node| storage_problem(node, is_missing(node))),
    );
    let writer = best_writer(status).map(|writer| &writer.name);
    let others = status
        .instances
        .iter()
        .filter(|instance| instance.role.is_some() && Some(&instance.name) != writer && is_present(&instance.host));
    reasons.extend(others.filter_map(|other| instance_problem(&other.name, other)));
    let control = &status.control;
    reasons.extend(state_problem(
        "the control process",
        control.state,
        control.probe_error.as_deref(),
    ));
    if let Some(error) = &status.agent.probe_error {
        reasons.push(error.clone());
    } else if !status.agent.running {
        reasons.push("the agent is not running, so nothing is restarted or replaced".to_owned());
    }
    if volume.is_some_and(|volume| volume.is_full == Some(true)) {
        reasons.push("the storage is full, so tables cannot grow".to_owned());
    } else if volume.is_some_and(|volume| volume.is_retention_reduced == Some(true)) {
        reasons.push("a storage node's disk is nearly full".to_owned());
    }
    // Every clone of a publisher has inherited slots.
    let slots = volume.iter().flat_map(|volume| &volume.replication_slots);
    let lost = slots.filter(|slot| slot.invalid_because.is_some() && !slot.is_inherited);
    reasons.extend(lost.map(|slot| format!("the replication slot {} is invalid", slot.name)));
    reasons.extend(status.global.iter().flat_map(region_problems));
    reasons.extend(status.backup.iter().flat_map(backup_problems));
    if status.unfetched.as_ref().is_some_and(|rest| rest.error.is_some()) {
        reasons.push("restored data cannot be fetched from the backup".to_owned());
    }
    reasons
}

/// A secondary's health does not depend on the other secondaries.
fn region_problems(global: &GlobalDatabase) -> Vec<String> {
    let matters =
        |region: &&Region| !global.is_secondary() || [&global.region, &global.primary].contains(&&region.name);
    let problem = |region: &Region| {
        let state = match (region.state, region.lag_ms) {
            (RegionState::Streaming, Some(ms)) if REGION_LAG_MS_MAX < ms => format!("{} s behind", ms / 1000),
            (RegionState::Writing | RegionState::Streaming | RegionState::Unknown, _) => return None,
            (state, _) => word(&state).replace('-', " "),
        };
        let why = region
            .problem
            .as_ref()
            .map(|why| format!(" ({why})"))
            .unwrap_or_default();
        Some(format!(
            "the {} region {} is {state}{why}",
            word(&region.role),
            region.name
        ))
    };
    let unknown = global
        .probe_error
        .iter()
        .map(|_| "the state of the regions is unknown".to_owned());
    global
        .regions
        .iter()
        .filter(matters)
        .filter_map(problem)
        .chain(unknown)
        .collect()
}

fn host_problems(status: &Status) -> Vec<String> {
    let mut reasons = Vec::new();
    for host in &status.hosts {
        let missed = status
            .hosts
            .iter()
            .find(|other| other.reachable && host.cannot_reach.contains(&other.name));
        if !host.reachable && !host.local {
            reasons.push(format!("{} is unreachable", host.name));
        } else if let Some(error) = &host.disk_error {
            reasons.push(format!("the disk of {} cannot be written ({error})", host.name));
        } else if let Some(other) = missed {
            reasons.push(format!("{} cannot reach {}", host.name, other.name));
        } else if status.metadata_hosts.get(&host.name) == Some(&false) {
            reasons.push(format!("the metadata store on {} is not available", host.name));
        }
    }
    let is_removed = |name: &&String| status.hosts.iter().all(|host| host.name != **name);
    let removed = BTreeSet::from_iter(
        status
            .storage
            .iter()
            .filter_map(|node| node.host.as_ref().filter(is_removed)),
    );
    reasons.extend(
        removed
            .iter()
            .map(|name| format!("the segments of the removed {name} are not rebuilt yet")),
    );
    reasons
}

fn state_problem(subject: &str, state: State, probe_error: Option<&str>) -> Option<String> {
    match (state, probe_error) {
        (State::Available | State::AutoPaused, _) => None,
        (State::Failed, _) => Some(format!("{subject} keeps failing")),
        (State::Starting, Some(why)) => Some(format!("{subject} does not answer ({why})")),
        _ => Some(format!("{subject} is {}", word(&state).replace('-', " "))),
    }
}

fn instance_problem(subject: &str, instance: &Instance) -> Option<String> {
    let problem = match instance {
        Instance {
            state: State::Starting,
            failure: Some(_),
            ..
        } => "cannot start",
        Instance {
            state: State::Available,
            hears_writer: Some(false),
            ..
        } if instance.role == Some(Role::Reader) => "receives no log from the writer",
        Instance {
            state: State::Available,
            lag_ms: Some(lag_ms),
            ..
        } if LAG_MS_MAX < *lag_ms => "lags too far to get clients",
        _ => return state_problem(subject, instance.state, instance.probe_error.as_deref()),
    };
    Some(format!("{subject} {problem}"))
}

fn storage_problem(node: &Storage, is_missing: bool) -> Option<String> {
    let problem = match node {
        Storage {
            stopped_because: Some(_),
            ..
        } => "accepts no writes",
        Storage {
            damaged: Some(true), ..
        } => "has a damaged segment",
        Storage { lost: Some(1..), .. } => "has lost segments",
        Storage {
            stranded: Some(true), ..
        } => "cannot catch up",
        Storage {
            state: State::Available,
            ..
        } if is_missing => "does not count towards the quorum",
        _ => return state_problem(&node.name, node.state, node.probe_error.as_deref()),
    };
    Some(format!("{} {problem}", node.name))
}

/// Damage counts as a failing task until a new base copy has replaced it.
fn backup_problems(backup: &Backup) -> Vec<String> {
    let Some(report) = &backup.archive else {
        return vec!["the backup process does not answer".to_owned()];
    };
    report
        .troubles
        .iter()
        .map(|trouble| format!("the backup is failing ({})", trouble.task))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use control_api::backups::{Failure, Report};
    use control_api::status::{Proxy, Volume};
    use control_api::time::Time;

    fn healthy() -> Status {
        let state = State::Available;
        let instance = |name: &str, role| Instance {
            name: name.to_owned(),
            role: Some(role),
            process_pid: Some(1),
            state,
            ..Instance::default()
        };
        let mut status = Status {
            instances: vec![instance("instance-1", Role::Writer), instance("reader-1", Role::Reader)],
            storage: vec![Storage {
                name: "storage-1".to_owned(),
                state,
                ..Storage::default()
            }],
            ..Status::default()
        };
        (proxy(&mut status).state, status.control.state) = (state, state);
        (status.agent.running, volume(&mut status).quorum.write) = (true, Quorum::Ok);
        status
    }

    fn proxy(status: &mut Status) -> &mut Proxy {
        status.proxy.get_or_insert_default()
    }

    fn volume(status: &mut Status) -> &mut Volume {
        status.volume.get_or_insert_default()
    }

    #[track_caller]
    fn check(change: impl FnOnce(&mut Status), expected: &str) {
        let mut status = healthy();
        change(&mut status);
        assert_eq!(assess(&status, false).to_string(), expected);
    }

    #[test]
    fn a_writer_that_cannot_commit_is_an_outage_although_this_host_reaches_a_quorum() {
        check(
            |status| status.instances[0].stalled_ms = Some(7100),
            "unavailable: instance-1 has been unable to commit for 7 s",
        );
    }

    #[test]
    fn a_pending_restart_is_healthy_and_a_stop_is_no_outage() {
        check(
            |status| status.instances[0].pending_restart = Some(vec!["max_connections".to_owned()]),
            "healthy",
        );
        check(|status| *status = Status::default(), "stopped: no process is running");
        assert_eq!(assess(&healthy(), true).state, HealthState::Stopped);
    }

    #[test]
    fn whatever_prevents_commits_is_unavailable_and_is_named_first() {
        check(
            |status| (volume(status).quorum.write, status.storage[0].state) = (Quorum::Lost, State::Stopped),
            "unavailable: the volume has no write quorum; storage-1 is stopped",
        );
        check(
            |status| status.instances[0].state = State::Unresponsive,
            "unavailable: the writer instance-1 is unresponsive",
        );
        check(
            |status| proxy(status).state = State::Paused,
            "unavailable: the proxy is paused",
        );
        check(
            |status| status.instances[0].role = None,
            "unavailable: no instance is the writer",
        );
    }

    #[test]
    fn lost_redundancy_is_degraded() {
        check(
            |status| status.storage[0].damaged = Some(true),
            "degraded: storage-1 has a damaged segment",
        );
        check(
            |status| status.instances[1].state = State::Unresponsive,
            "degraded: reader-1 is unresponsive",
        );
        check(|status| status.instances[1].lag_ms = Some(LAG_MS_MAX), "healthy");
        check(
            |status| status.instances[1].lag_ms = Some(LAG_MS_MAX + 1),
            "degraded: reader-1 lags too far to get clients",
        );
        check(
            |status| status.instances[1].hears_writer = Some(false),
            "degraded: reader-1 receives no log from the writer",
        );
        check(
            |status| status.agent.running = false,
            "degraded: the agent is not running, so nothing is restarted or replaced",
        );
    }

    #[test]
    fn a_daemon_that_does_not_answer_is_reported_with_the_reason() {
        check(
            |status| {
                status.storage[0].state = State::Starting;
                status.storage[0].probe_error = Some("the request timed out".to_owned());
            },
            "degraded: storage-1 does not answer (the request timed out)",
        );
    }

    #[test]
    fn one_reason_stands_for_the_daemons_of_a_lost_host() {
        let lose = |status: &mut Status| {
            (status.storage[0].host, status.storage[0].state) = (Some("host-2".to_owned()), State::Unresponsive);
        };
        check(lose, "degraded: the segments of the removed host-2 are not rebuilt yet");
        check(
            |status| {
                lose(status);
                status.hosts.push(Default::default());
                status.hosts[0].name = "host-2".to_owned();
            },
            "degraded: host-2 is unreachable",
        );
    }

    #[test]
    fn a_host_without_a_cluster_needs_no_writer() {
        check(
            |status| (status.volume, status.proxy, status.instances) = (None, None, Vec::new()),
            "healthy",
        );
    }

    #[test]
    fn a_failing_or_silent_backup_is_degraded() {
        let trouble = Failure {
            task: "upload".to_owned(),
            since: Time::of_micros(0),
            error: String::new(),
            hint: String::new(),
        };
        for (archive, expected) in [
            (Some(Report::default()), "healthy"),
            (
                Some(Report {
                    troubles: vec![trouble],
                    ..Report::default()
                }),
                "degraded: the backup is failing (upload)",
            ),
            (None, "degraded: the backup process does not answer"),
        ] {
            let backup = Backup {
                url: "s3://bucket/prefix".to_owned(),
                shares_disk: false,
                keep_seconds: 1,
                every_seconds: 1,
                backlog_bytes: 1,
                pid: None,
                metrics: None,
                archive,
            };
            check(|status| status.backup = Some(backup), expected);
        }
    }
}

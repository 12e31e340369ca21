//! The status of a cluster's instances.

use std::cmp::Reverse;
use std::time::Duration;

use anyhow::Result;
use cluster_config::capacity::Reports;
use cluster_config::maintenance;
use cluster_records::hosts;
use cluster_records::layout::{Layout, USUAL_TIER};
use compute::status::{self, InstanceStatus};
use control_api::global::GlobalDatabase;
use control_api::instances::State;
use control_api::status::{Cache, Instance, Isolation, ParallelQuery, Role};
use daemon_clients::daemon::{self, Listed};
use daemon_clients::probe;
use supervision::Process;

use super::survey::Survey;

/// How long an instance may take to list the settings that wait for a restart.
const PENDING_RESTART_TIMEOUT: Duration = Duration::from_secs(3);

/// The instances, and the whole answer of the writer that has served longest.
pub(super) async fn collect(survey: &Survey) -> Result<(Vec<Instance>, Option<InstanceStatus>)> {
    let (mut instances, mut of_writer) = (Vec::new(), None);
    let Some(cluster) = &survey.cluster else {
        return Ok((instances, of_writer));
    };
    let has_reports = cluster.scaling.capacity.is_some() && survey.observed.agent_error.is_none();
    let reports = has_reports
        .then(|| Reports::ask(&survey.layout).ok())
        .flatten()
        .unwrap_or_default();
    // All at once, so that their timeouts do not add up.
    let mut probes = Vec::new();
    for entry in &cluster.instances {
        let (layout, name) = (survey.layout.clone(), entry.name.clone());
        let probe = match survey.daemon(&name) {
            None if entry.retired => continue,
            Some(listed) if listed.paused || (survey.is_local(&entry.host) && is_frozen(listed)) => None,
            _ => Some(tokio::spawn(
                async move { probe::instance_status(&layout, &name).await },
            )),
        };
        probes.push((entry, probe));
    }
    for (entry, probe) in probes {
        let listed = survey.daemon(&entry.name);
        let (answer, probe_error) = match probe {
            None => (None, None),
            Some(probe) => match probe.await? {
                Ok(status) => (Some(status), None),
                Err(error) => (None, error.fault()),
            },
        };
        let is_writer = cluster.writer().is_some_and(|writer| writer.name == entry.name);
        let rank = |status: &Option<InstanceStatus>| {
            status
                .as_ref()
                .map(|status| (status.accepts_clients(), Reverse(status.epoch)))
        };
        let is_writer = is_writer || (cluster.has_several_writers() && !entry.retired);
        if is_writer && rank(&of_writer) < rank(&answer) {
            of_writer.clone_from(&answer);
        }
        let role = is_writer
            .then_some(Role::Writer)
            .or(entry.reader.then_some(Role::Reader));
        let capacity = reports.capacity_of(&entry.identity.id, answer.as_ref());
        // An instance that has not yet taken its new role is starting.
        let reported = answer.map(describe).filter(|reported| {
            let roles = reported.role.zip(role);
            roles.is_none_or(|(taken, assigned)| taken == assigned)
        });
        let why_unresponsive = listed
            .filter(|listed| !listed.paused)
            .and_then(|listed| listed.unresponsive.clone());
        instances.push(Instance {
            name: entry.name.clone(),
            identifier: entry.identifier.clone(),
            id: entry.identity.id.clone(),
            tags: entry.identity.tags.clone(),
            role,
            is_receiver: is_writer && survey.global.as_ref().is_some_and(GlobalDatabase::is_secondary),
            process_pid: survey.pid(&entry.name),
            state: daemon::state(
                listed.filter(|_| !cluster.is_stopped),
                reported.as_ref().map(|reported| reported.state),
            ),
            probe_error,
            host: hosts::host_of(survey.hosts.as_ref(), &entry.host),
            address: hosts::address_of(survey.hosts.as_ref(), &entry.host, entry.port),
            metrics: cluster.metrics.get(&entry.name).cloned(),
            capacity,
            promotion_tier: entry.tier.unwrap_or(USUAL_TIER),
            activity: why_unresponsive.or_else(|| reported.as_ref()?.activity.clone()),
            ..reported.unwrap_or_default()
        });
    }
    Ok((instances, of_writer))
}

/// Asks all available instances at once. The answer of one that fails or is slow stays null.
pub(crate) async fn add_pending_restarts(layout: &Layout, instances: &mut [Instance]) -> Result<()> {
    let mut asked = Vec::new();
    for instance in instances
        .iter_mut()
        .filter(|instance| instance.state == State::Available)
    {
        let (layout, name) = (layout.clone(), instance.name.clone());
        let answer = async move { maintenance::ask(&layout, &name, maintenance::Request::PendingRestart).await };
        asked.push((
            instance,
            tokio::spawn(tokio::time::timeout(PENDING_RESTART_TIMEOUT, answer)),
        ));
    }
    for (instance, answer) in asked {
        instance.pending_restart = answer.await?.ok().and_then(Result::ok);
    }
    Ok(())
}

/// Whether the instance process itself is frozen. It still answers if only its server is.
fn is_frozen(listed: &Listed) -> bool {
    listed
        .pid
        .and_then(Process::of)
        .is_some_and(|process| process.is_stopped())
}

fn describe(answer: InstanceStatus) -> Instance {
    Instance {
        role: answer.role.map(|role| match role {
            status::Role::Writer => Role::Writer,
            status::Role::Reader => Role::Reader,
        }),
        pid: answer.postmaster_pid,
        state: daemon::reported_state(&answer),
        stalled_ms: answer.is_stalled().then_some(answer.stalled_ms),
        replay_lsn: answer.replay_lsn,
        lag_ms: answer.lag_ms,
        hears_writer: answer.hears_writer,
        pages_read: Some(answer.pages_read),
        cache: answer.cache.map(|cache| Cache {
            size_bytes: cache.size_bytes,
            used_bytes: cache.used_bytes,
            hits: cache.hits,
            misses: cache.misses,
            disk_size_bytes: cache.disk_size_bytes,
            disk_used_bytes: cache.disk_used_bytes,
            disk_hits: cache.disk_hits,
            failure: cache.failure,
            disk_failure: cache.disk_failure,
        }),
        parallel_query: answer.parallel_query.map(|work| ParallelQuery {
            scans: work.scans,
            local_pages: work.local_pages,
            storage_pages: work.storage_pages,
            handed_back_pages: work.handed_back_pages,
        }),
        activity: Some(answer.activity),
        failure: answer.failure,
        refused_record: answer.refused_record,
        tables_at_risk: answer.tables_at_risk,
        isolation: answer.server_user.map(|user| Isolation {
            isolated: user.is_ok(),
            user_id: user.as_ref().ok().copied(),
            reason: user.err(),
        }),
        ..Instance::default()
    }
}

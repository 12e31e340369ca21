//! Rotates passwords, on request and by schedule. The writer's host does the work.
//!
//! A rotation records the new password, stages it in the database, publishes it, and commits it. After a crash it is repeated from the
//! recorded password.
//!
//! Invariant: the published password works on every instance. A staged password does not expire, and the grace period of the
//! previous one begins only with the commit.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use audit_log::{Entry, Kind};
use cluster_config::maintenance::{self, Request};
use cluster_config::shared_files::PASSWORD;
use cluster_config::{passwords, setup};
use cluster_records::crash_points::crash_point;
use cluster_records::global;
use cluster_records::layout::Layout;
use compute::status::InstanceState;
use control_api::clusters::Event;
use control_api::instances::{RotateMasterPassword, RotatePassword, RotationStep, SetPasswordSchedule};
use control_api::time::Time;
use control_api::{Error, error, fail};
use daemon_clients::broadcast;
use daemon_clients::probe::{ProbeError, instance_status};
use telemetry::metrics::Scrape;

use super::password::{self, CHANGING, available_writer, update_schedule};
use super::state::{Shared, all};
use super::{blocking, metrics};

/// How often the schedules are read.
const INTERVAL: Duration = Duration::from_secs(2);
/// The pause after a failed attempt doubles from the first to the second.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(600)];
/// How long one step waits for the readers.
const READERS_TIMEOUT: Duration = Duration::from_secs(15);
const READERS_POLL: Duration = Duration::from_millis(100);

/// Rotates the administrator's password to a random one.
pub(super) async fn rotate(agent: &Shared, request: RotatePassword) -> Result<()> {
    let _changing = CHANGING.lock().await;
    rotate_to(agent, request, setup::random_password()?).await
}

pub(super) async fn set_schedule(agent: &Shared, change: SetPasswordSchedule) -> Result<()> {
    let _changing = CHANGING.lock().await;
    global::refuse_secondary(&agent.borrow().layout)?;
    update_schedule(agent, |schedule| schedule.change(change, Time::now())).await
}

/// Takes one step for a caller that publishes the password itself.
pub(super) async fn rotate_master(agent: &Shared, request: RotateMasterPassword) -> Result<()> {
    let (_changing, layout) = (CHANGING.lock().await, agent.borrow().layout.clone());
    if request.name == layout.administrator()? {
        match request.step {
            RotationStep::Stage => complete_earlier_changes(agent).await?,
            RotationStep::Commit => return rotate_to(agent, RotatePassword::default(), request.password).await,
        }
    }
    let outcome = take_step(agent, request.clone(), passwords::schedule(&layout)?.grace_seconds()).await;
    match outcome {
        Ok(()) if request.step == RotationStep::Stage => Ok(()),
        outcome => report(agent, &request.name, outcome),
    }
}

/// Carries out the scheduled and the interrupted rotations of all clusters. It never returns.
pub(super) async fn run(first: Shared) {
    let mut failures: BTreeMap<String, (Instant, Duration)> = BTreeMap::new();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let earlier = std::mem::take(&mut failures);
        for agent in all(&first) {
            let layout = agent.borrow().layout.clone();
            if !agent.borrow().has_local_writer() || is_due(&layout).is_ok_and(|is_due| !is_due) {
                continue;
            }
            let (cluster, last) = (layout.name().to_owned(), earlier.get(layout.name()).copied());
            if let Some(failure) = last.filter(|(at, pause)| at.elapsed() < *pause) {
                failures.insert(cluster, failure);
            } else if available_writer(&agent).await.is_ok()
                && let Err(error) = rotate_if_due(&agent).await
            {
                tracing::warn!(cluster, "password.rotate: {error:#}");
                let pause = last.map_or(RETRY_PAUSES[0], |(_, pause)| RETRY_PAUSES[1].min(2 * pause));
                failures.insert(cluster, (Instant::now(), pause));
            }
        }
    }
}

/// Adds the times of a cluster's schedule to the metrics. [`run`] reports a schedule that cannot be read.
pub(super) fn look_up(layout: &Layout, scrape: &mut Scrape) {
    let schedule = passwords::schedule(layout).unwrap_or_default();
    let nanoseconds = |time: Option<Time>| time.and_then(|time| time.0.as_nanosecond().try_into().ok());
    scrape.set_known(
        &metrics::PASSWORD_ROTATED,
        &[layout.name()],
        nanoseconds(schedule.rotated_at),
    );
    scrape.set_known(
        &metrics::PASSWORD_ROTATION_DUE,
        &[layout.name()],
        nanoseconds(schedule.next_rotation_at),
    );
}

fn is_due(layout: &Layout) -> Result<bool> {
    Ok(passwords::schedule(layout)?.is_due(Time::now()))
}

async fn rotate_if_due(agent: &Shared) -> Result<()> {
    let (_changing, layout) = (CHANGING.lock().await, agent.borrow().layout.clone());
    complete_earlier_changes(agent).await?;
    if is_due(&layout)? {
        rotate_to(agent, RotatePassword::default(), setup::random_password()?).await?;
    }
    Ok(())
}

async fn rotate_to(agent: &Shared, request: RotatePassword, password: String) -> Result<()> {
    complete_earlier_changes(agent).await?;
    update_schedule(agent, |schedule| schedule.begin(request, password, Time::now())).await?;
    crash_point("rotation-recorded");
    complete_pending(agent).await
}

/// The password of an interrupted rotation may be published already, so a new one must not replace it.
async fn complete_earlier_changes(agent: &Shared) -> Result<()> {
    let writer = available_writer(agent).await.context("the password is unchanged")?;
    password::apply(agent, &writer).await?;
    complete_pending(agent).await
}

async fn complete_pending(agent: &Shared) -> Result<()> {
    let layout = agent.borrow().layout.clone();
    let (Some(pending), name) = (passwords::schedule(&layout)?.pending, layout.administrator()?) else {
        return Ok(());
    };
    let request = |step| RotateMasterPassword {
        name: name.clone(),
        password: pending.password.clone(),
        step,
    };
    let steps = async {
        take_step(agent, request(RotationStep::Stage), pending.grace_seconds).await?;
        crash_point("rotation-staged");
        publish(agent, pending.password.clone()).await?;
        crash_point("rotation-published");
        take_step(agent, request(RotationStep::Commit), pending.grace_seconds).await?;
        crash_point("rotation-committed");
        update_schedule(agent, |schedule| {
            schedule.complete(Time::now());
            Ok(())
        })
        .await
    };
    let hint =
        "the rotation is retried until it succeeds; `borealis password reset` cancels it and repairs the account";
    Ok(report(agent, &name, steps.await).map_err(|error| Error::from(error).with_hint(hint))?)
}

async fn publish(agent: &Shared, password: String) -> Result<()> {
    let layout = agent.borrow().layout.clone();
    password::write(&layout, PASSWORD, password).await?;
    for (host, error) in blocking::run(move || broadcast::synchronize_others(&layout)).await? {
        tracing::warn!(
            host,
            "password.publish: the host receives the password later: {error:#}"
        );
    }
    Ok(())
}

/// Returns when the step has taken effect on the writer and on every running reader.
async fn take_step(agent: &Shared, request: RotateMasterPassword, grace_seconds: u64) -> Result<()> {
    let writer = available_writer(agent).await?;
    let layout = agent.borrow().layout.clone();
    let lsn: Option<String> =
        maintenance::ask(&layout, &writer, Request::RotatePassword { request, grace_seconds }).await?;
    daemon_clients::writers::catch_up_all(&layout).await?;
    let (Some(lsn), cluster) = (lsn, agent.borrow().cluster.clone()) else {
        return Ok(());
    };
    let deadline = Instant::now() + READERS_TIMEOUT;
    for reader in cluster
        .readers()
        .filter(|one| cluster.is_reader(one))
        .map(|reader| &reader.name)
    {
        while let Err(error) = require_replay(&layout, reader, &lsn).await {
            if deadline < Instant::now() {
                return Err(error.context(error!(Unavailable, "{reader} has not confirmed the new password")));
            }
            tokio::time::sleep(READERS_POLL).await;
        }
    }
    Ok(())
}

/// A reader that is down now starts at a later position.
async fn require_replay(layout: &Layout, reader: &str, lsn: &str) -> Result<()> {
    let is_down = match instance_status(layout, reader).await {
        Err(ProbeError::NotRunning) => true,
        Err(error) => return Err(error.into()),
        Ok(status) => status.state == InstanceState::Stopped || status.failure.is_some(),
    };
    if !is_down && !maintenance::ask::<bool>(layout, reader, Request::HasReplayed(lsn.to_owned())).await? {
        fail!(Unavailable, "it lags behind the writer");
    }
    Ok(())
}

/// Records the outcome of a rotation in the metrics, the audit log and the event log, and passes it on.
fn report(agent: &Shared, user: &str, outcome: Result<()>) -> Result<()> {
    let cluster = agent.borrow().layout.name().to_owned();
    let entry = Entry::new(Kind::Operation, "password-rotation")
        .cluster(&cluster)
        .object(user);
    let (entry, kind, message) = match &outcome {
        Ok(()) => (entry, "password-rotated", format!("the password of {user} is rotated")),
        Err(error) => (
            entry.failed(format!("{error:#}")),
            "password-rotation-failed",
            format!("the rotation of the password of {user} has failed: {error:#}"),
        ),
    };
    metrics::PASSWORD_ROTATIONS.add(usize::from(outcome.is_err()), 1);
    audit_log::record(entry);
    agent
        .borrow_mut()
        .unrecorded
        .push_back(Event::now(&cluster, kind, message));
    outcome
}

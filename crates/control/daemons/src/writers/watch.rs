//! Follows a writer's server and its group during one epoch.
//!
//! Invariant: a metadata store that does not answer ends no server.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use compute::Ended;
use compute::metrics::GROUP_RECOVERIES;
use compute::status::{InstanceState, Quorum, SharedStatus};
use compute_mariadb::galera::DIFFERENCE;
use compute_mariadb::maintenance;
use planner::writers::policy::{ABSENCE_MAX, Duty, Phase};
use planner::writers::steps::release;
use planner::writers::{Conflict, Slot};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::member::Member;

const SERVER_POLL: Duration = Duration::from_millis(100);
/// After this time, a server that has not answered gets no new clients.
const SERVER_TIMEOUT: Duration = Duration::from_secs(2);
const GROUP_POLL: Duration = Duration::from_secs(1);
/// The tables are examined again only after this many times as long as that took.
const EXAMINATION_PAUSE_FACTOR: u32 = 100;

/// Returns why the epoch has to end.
pub(super) async fn run(member: &Member, status: &SharedStatus, has_started: &Cell<bool>) -> Ended {
    let isolated = Notify::new();
    member.is_leading.set(false);
    tokio::select! {
        never = follow_server(member, status, has_started, &isolated), if member.runs_galera() => match never {},
        never = lead(member, status), if member.runs_galera() => match never {},
        ended = follow_group(member, &isolated) => ended,
    }
}

async fn follow_server(member: &Member, status: &SharedStatus, has_started: &Cell<bool>, isolated: &Notify) -> ! {
    while !has_started.get() || !member.server.is_ready().await.unwrap_or(false) {
        note_quorum(member, status);
        sleep(SERVER_POLL).await;
    }
    if let Some(donor) = member.start.borrow().as_ref().and_then(|start| start.donor.as_ref()) {
        member.record(
            "writer-joined",
            &format!("has joined on a fork of the volume of {}", donor.name),
        );
    }
    loop {
        let is_ready = timeout(SERVER_TIMEOUT, member.server.is_ready()).await;
        let (phase, state) = match is_ready {
            _ if status.borrow().state == InstanceState::Stopped => (Phase::Silent, InstanceState::Stopped),
            Ok(Ok(true)) => (Phase::Serving, InstanceState::Available),
            Ok(Ok(false)) => (Phase::Isolated, InstanceState::Starting),
            Ok(Err(_)) | Err(_) => (Phase::Silent, InstanceState::Starting),
        };
        member.set_phase(phase);
        status.borrow_mut().state = state;
        note_quorum(member, status);
        if phase == Phase::Isolated {
            isolated.notify_one();
        }
        sleep(SERVER_POLL).await;
    }
}

fn note_quorum(member: &Member, status: &SharedStatus) {
    let has_quorum = status.borrow().quorum.write == Quorum::Ok && status.borrow().holds_lease != Some(false);
    if std::mem::replace(&mut member.report.borrow_mut().has_quorum, has_quorum) != has_quorum {
        member.changed_at.set(Instant::now());
    }
}

/// While this writer leads, its server leads the comparison, and its status names the tables at risk.
async fn lead(member: &Member, status: &SharedStatus) -> ! {
    let (mut examined, mut due_at) = (None, Instant::now());
    loop {
        if !member.is_leading.get() {
            examined = None;
            status.borrow_mut().tables_at_risk.clear();
        } else if let Ok(definitions) = member.server.lead().await
            && examined != Some(definitions)
            && due_at <= Instant::now()
        {
            let began = Instant::now();
            match maintenance::tables_at_risk(&member.server.0).await {
                Ok(tables) => (status.borrow_mut().tables_at_risk, examined) = (tables, Some(definitions)),
                Err(error) => tracing::info!(%error, "writers.examine: it is tried again later"),
            }
            due_at = began + EXAMINATION_PAUSE_FACTOR * began.elapsed();
        }
        sleep(GROUP_POLL).await;
    }
}

async fn follow_group(member: &Member, isolated: &Notify) -> Ended {
    let (mut absent, mut last_error) = (None, None);
    loop {
        tokio::select! {
            () = sleep(GROUP_POLL) => {}
            () = isolated.notified() => {}
        }
        if let Ok(Ok(Some(why))) = timeout(SERVER_TIMEOUT, member.server.departure()).await {
            match why.starts_with(DIFFERENCE) {
                true => (member.report_difference)(&why),
                false => member.record(
                    "writer-left",
                    &format!("restarts with another writer's data, because {why}"),
                ),
            }
            return Ended::Renewed(why);
        }
        match look(member, &mut absent).await.map_err(|error| format!("{error:#}")) {
            Ok(Some(why)) => {
                member.record("writer-left", &format!("restarts, because {why}"));
                return Ended::Broken(why.to_owned());
            }
            Err(error) if last_error.as_ref() != Some(&error) => {
                tracing::warn!("writers.watch: {}", last_error.insert(error))
            }
            outcome => last_error = outcome.err(),
        }
    }
}

/// Returns the reason if the server has to end. `absent` is the member to release, and since when it has been absent.
async fn look(member: &Member, absent: &mut Option<(Slot, Instant)>) -> Result<Option<&'static str>> {
    if member.runs_galera() && member.spans_hosts.get() != member.effects.layout.hosts_file().exists() {
        return Ok(Some("it needs an address that other hosts can reach"));
    }
    let view = member.view().await?.context("the group was dissolved")?;
    let own = member.report.borrow().clone();
    member.is_leading.set(view.is_leading(&own));
    let epoch = own.epoch.expect("the task ends with its epoch");
    match view.duty(&own, member.changed_at.get().elapsed()) {
        Duty::Leave(why) => return Ok(Some(why)),
        Duty::ContinueAlone => return continue_alone(member, own.term, epoch).await,
        Duty::Continue => {}
    }
    let known = absent.take();
    *absent = view
        .absent_member(&own)
        .map(|slot| known.filter(|(one, _)| *one == slot).unwrap_or((slot, Instant::now())));
    if let Some((slot, _)) = absent.take_if(|(_, since)| ABSENCE_MAX < since.elapsed()) {
        release(
            &member.effects,
            &view.group,
            slot,
            epoch,
            member.durable_sequence().await?,
        )
        .await?;
        member.record(
            "writer-released",
            &format!("has all commits of the absent {}", view.group.members[&slot].name),
        );
    }
    Ok(None)
}

async fn continue_alone(member: &Member, term: u64, epoch: u64) -> Result<Option<&'static str>> {
    if timeout(SERVER_TIMEOUT, member.server.is_ready()).await??
        || timeout(SERVER_TIMEOUT, member.server.departure()).await??.is_some()
    {
        return Ok(None);
    }
    let sequence = member.durable_sequence().await?;
    // If another writer takes this term, it fences this one and removes its member.
    member.report.borrow_mut().term = term + 1;
    if let Err(error) = member
        .writer
        .continue_alone(&member.effects, term, epoch, sequence)
        .await
    {
        return match error.downcast_ref() {
            Some(Conflict::Behind) => Ok(Some("the volume of a lost writer has later commits")),
            Some(Conflict::Changed) => Ok(Some("another writer has fenced this one")),
            None => Err(error),
        };
    }
    GROUP_RECOVERIES.increment();
    member.record("writers-recovered", "has fenced the other writers, and continues alone");
    timeout(SERVER_TIMEOUT, maintenance::continue_alone(&member.server.0)).await??;
    // Galera needs a moment, in which the server still seems to be isolated.
    sleep(GROUP_POLL).await;
    Ok(None)
}

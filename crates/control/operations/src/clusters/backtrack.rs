//! The job that backtracks a cluster. It records the request, which the writer's instance carries out.

use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_config::passwords;
use cluster_records::layout::{Cluster, Layout};
use cluster_records::previous_volumes::is_previous;
use compute::pin::Pin;
use compute::status::{InstanceState, InstanceStatus};
use control_api::clusters::{
    AbandonedTimeline, Backtrack, BacktrackRange, BacktrackWindow, Backtracked, DescribeBacktrackWindow, JobStep,
};
use control_api::engine::EngineName;
use control_api::time::Time;
use control_api::{Error, ErrorCode, Plan, error, fail, require};
use daemon_clients::agent_protocol::{AgentRequest, ask};
use daemon_clients::probe::instance_status;
use daemon_clients::wait::Wait;
use daemon_clients::writers::Source;
use jiff::Timestamp;
use metadata_store::{ControlError, message};
use serde::{Deserialize, Serialize};
use units::{ByteCount, Lsn};
use volume::VolumeDescriptor;

use super::group_backtrack;
use super::jobs::{self, OwnedJob, Progress, Task};
use super::lifecycle::absent_daemons;
use super::timelines::{ForkPoint, Target, Timelines, explain};
use crate::context::{Change, Context, Query, block_on};
use crate::global::restrictions::require_standalone;
use crate::times::{age, of_micros, shown};

/// How long the job waits for the writer. The request stays in force after that.
const WRITER_TIMEOUT: Duration = Duration::from_secs(90);
/// How long it waits for the readers after that.
const READERS_TIMEOUT: Duration = Duration::from_secs(20);

/// A backtrack that is to happen.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct BacktrackTask {
    pub(super) cluster: String,
    to: ForkPoint,
    time: Time,
    /// The volume that the cluster has until the backtrack.
    from_volume: String,
    was_available: bool,
}

impl Change for Backtrack {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let layout = context.layout()?;
        block_on(async {
            let timelines = Timelines::of(&layout).await?;
            let target = find_target(context, self, &layout, &timelines).await?;
            let consequence = format!(
                "Later commits disappear and busy clients are disconnected. `borealis backtrack --undo` reverts that until {}.",
                shown(Timestamp::now() + timelines.window())
            );
            Ok(
                Plan::new(format!("backtrack {} to {}", layout.name(), shown(target.time)))
                    .with_consequence(consequence),
            )
        })
    }

    fn apply(self, context: &Context<'_>) -> Result<Backtracked> {
        let layout = context.layout()?;
        block_on(async {
            let timelines = Timelines::of(&layout).await?;
            let target = find_target(context, &self, &layout, &timelines).await?;
            announce(context, &timelines, &target);
            submit(context, &layout, &timelines, &target).await
        })
    }
}

pub(super) async fn submit(
    context: &Context<'_>,
    layout: &Layout,
    timelines: &Timelines,
    target: &Target<'_>,
) -> Result<Backtracked> {
    let status = instance_status(layout, &Source::of(layout, &Cluster::load(layout)?).await?.name).await;
    let task = BacktrackTask {
        cluster: layout.name().to_owned(),
        to: target.fork_point(),
        time: Time(target.time),
        from_volume: timelines.present.descriptor.volume.to_string(),
        was_available: status.is_ok_and(|status| status.accepts_clients()),
    };
    // `timelines` keeps the target's page versions meanwhile.
    jobs::submit(context, Task::Backtrack(task), None).await
}

impl Query for DescribeBacktrackWindow {
    fn run(self, context: &Context<'_>) -> Result<BacktrackWindow> {
        let layout = context.layout()?;
        block_on(async {
            let timelines = Timelines::of(&layout).await?;
            let abandonments = timelines.abandoned.iter().filter_map(|timeline| timeline.leaving);
            let abandonments = abandonments.filter(|leaving| !is_previous(leaving, &timelines.present.descriptor));
            let abandoned = abandonments.map(|abandonment| AbandonedTimeline {
                abandoned_at: Time::of_micros(abandonment.at_us),
                end_lsn: Lsn::from_raw(abandonment.end).to_string(),
                target_lsn: Lsn::from_raw(abandonment.to).to_string(),
                kept_until: Time(of_micros(abandonment.at_us) + timelines.window()),
            });
            let is_retained = !timelines.window().is_zero();
            Ok(BacktrackWindow {
                retention_seconds: timelines.present.descriptor.retention_seconds,
                range: if is_retained {
                    Some(range(&layout, &timelines).await?)
                } else {
                    None
                },
                abandoned: abandoned.filter(|_| is_retained).collect(),
            })
        })
    }
}

async fn range(layout: &Layout, timelines: &Timelines) -> Result<BacktrackRange> {
    let (search, born) = (timelines.search(&timelines.present).await?, born_lsn(layout)?);
    let mut first = search.first().await.map_err(explain)?;
    if first.end.lsn < born {
        first = search.of_lsn(born).await.map_err(explain)?;
    }
    Ok(BacktrackRange {
        since: Time(of_micros(first.written_at_us).max(Timestamp::now() - timelines.window())),
        first_lsn: first.end.lsn.to_string(),
        last_lsn: timelines.present.end.to_string(),
    })
}

async fn find_target<'a>(
    context: &Context<'_>,
    request: &Backtrack,
    layout: &Layout,
    timelines: &'a Timelines,
) -> Result<Target<'a>> {
    require_standalone(
        layout,
        "cannot backtrack, because the regions share one log; `borealis clone --at` reaches earlier states",
    )?;
    require!(!timelines.window().is_zero(), InvalidState, "old versions are not kept, so a backtrack could not be undone";
        "`borealis retention 1h` keeps them from now on");
    let target = match request.to {
        Some(target) => timelines.find(context, target).await?,
        None => {
            let missing = error!(
                NotRestorable,
                "there is no backtrack to undo, or it is older than the retention period"
            );
            timelines.end_of(timelines.abandoned.last().context(missing)?).await?
        }
    };
    let name = layout.name();
    // The undo of a rollback is the only backtrack that changes the major version.
    let precedes_upgrade = target
        .timeline
        .leaving
        .is_some_and(|leaving| is_previous(&leaving, &timelines.present.descriptor));
    let keeps_version = target.timeline.descriptor.engine == timelines.present.descriptor.engine;
    require!(!precedes_upgrade && (keeps_version || request.to.is_none()), NotRestorable, "{name} had another major version at that point";
        "`borealis clone NAME --from {name} --at TIME` creates a clone of that state; `borealis upgrade --rollback` reverts an upgrade");
    require!(born_lsn(layout)? <= target.position.lsn, NotRestorable, "{name} did not exist yet at that point";
        "`borealis clone NAME --from {name} --at TIME` creates a clone of that state");
    Ok(target)
}

fn born_lsn(layout: &Layout) -> Result<Lsn> {
    let additional = Cluster::load(layout)?.further;
    Ok(Lsn::from_raw(additional.map_or(0, |additional| additional.born_lsn)))
}

fn writer_of(cluster: &Cluster) -> Result<String> {
    let writer = cluster
        .writer()
        .context(error!(InvalidState, "no instance is the writer"))?;
    Ok(writer.name.clone())
}

fn announce(context: &Context<'_>, timelines: &Timelines, target: &Target<'_>) {
    let (age, lsn) = (age(target.time), target.position.lsn);
    let distance = match target.timeline.leaving {
        Some(_) => format!("{age} ago, in an abandoned timeline"),
        None => format!(
            "{age} and {} of log ago",
            target.timeline.end.bytes_since(lsn).unwrap_or(ByteCount(0))
        ),
    };
    let (at, until) = (shown(target.time), shown(Timestamp::now() + timelines.window()));
    context.step(format!(
        "{at} is {lsn}: {distance}. What came after stays until {until}."
    ));
}

impl BacktrackTask {
    /// Carries out the job's present step.
    pub(super) async fn attempt(&self, context: &Context<'_>, job: &OwnedJob) -> Result<Progress> {
        let layout = context.named(&self.cluster)?;
        let cluster = Cluster::load(&layout)?;
        if job.job().step == JobStep::Requesting {
            let is_first_owner = job.job().resumptions_count == 0;
            match cluster.has_several_writers() {
                true => group_backtrack::request(&layout, &cluster, &job.job().id, &self.to, is_first_owner).await?,
                false => self.request(&layout, is_first_owner).await?,
            }
            return Ok(Progress::Next(JobStep::Backtracking));
        }
        let (mut writers, absent) = (vec![writer_of(&cluster)?], absent_daemons(&layout, &cluster)?);
        let others = cluster
            .readers()
            .filter(|one| !cluster.is_reader(one) && !cluster.is_stopped);
        writers.extend(others.map(|other| other.name.clone()));
        writers.retain(|writer| !absent.contains(writer));
        let is_pending = writers.is_empty();
        let mut notices = vec![pending_changes(cluster.engine)];
        if !is_pending {
            let status = if cluster.has_several_writers() {
                group_backtrack::wait(&layout, &cluster, &writers).await?
            } else {
                // The writer looks for the request at once while this lives. One that does not answer looks within a second.
                let _alert = Pin::take(&layout.feed_socket(&writers[0])).await.ok();
                wait_for_instances(&layout, self.wait_for_fork(&layout).await?).await?
            };
            match status.failure {
                Some(failure) if self.was_available => {
                    let text = format!(
                        "the backtrack has happened, but the writer does not start; `borealis backtrack --undo` reverts it\n{failure}"
                    );
                    return Err(Error::from_text(ErrorCode::InvalidConfiguration, &text).into());
                }
                Some(failure) => context.warn(format!("the writer still does not start: {failure}")),
                None if status.accepts_clients() => {
                    notices = status.notices;
                    if let Err(error) = self.keep_rotated_password(&layout) {
                        context.warn(format!(
                            "the stored password may not work until you run `borealis password reset --keep`: {error:#}"
                        ));
                    }
                }
                None => {}
            }
        }
        let backtracked = Backtracked {
            cluster: self.cluster.clone(),
            time: self.time,
            lsn: self.to.position().lsn.to_string(),
            is_pending,
            notices,
        };
        Ok(Progress::Done(serde_json::to_value(backtracked)?))
    }

    /// A backtrack must not undo a rotation, because the earlier password is no longer stored.
    fn keep_rotated_password(&self, layout: &Layout) -> Result<()> {
        if Some(self.time) < passwords::schedule(layout)?.rotated_at {
            ask::<()>(
                layout,
                AgentRequest::PasswordReset {
                    password: layout.password()?,
                },
            )?;
        }
        Ok(())
    }

    /// Records the request, unless an earlier attempt has. A resumed job makes no new one: the cluster may have been in use since.
    async fn request(&self, layout: &Layout, is_first_owner: bool) -> Result<()> {
        let busy = error!(Busy, "another backtrack is under way"; "try again when it has ended");
        let ForkPoint { volume, epoch, lsn } = self.to.clone();
        let (control, mut wanted) = (
            layout.control(),
            message::Backtrack {
                number: 0,
                volume,
                epoch,
                lsn,
                upgrade_to: None,
            },
        );
        let histories = control.histories().await?;
        if let Some(pending) = &histories.present.backtrack {
            wanted.number = pending.number;
            return if *pending == wanted { Ok(()) } else { Err(busy.into()) };
        }
        if present_volume(&histories)?.volume.to_string() != self.from_volume {
            let was_ours = histories
                .left
                .last()
                .is_some_and(|abandoned| abandoned.leaving.to == lsn);
            return if was_ours { Ok(()) } else { Err(busy.into()) };
        }
        require!(is_first_owner, Cancelled, "the backtrack was interrupted before it was requested, and nothing has changed";
            "run it again");
        match control.order_backtrack(wanted).await {
            Err(ControlError::Refused(_)) => Err(busy.into()),
            recorded => recorded.context(error!(Unavailable, "it is not known whether the backtrack is recorded";
                "`borealis backtrack --list` shows it")),
        }
    }

    /// Waits until the cluster has its new volume, and returns that volume's latest epoch.
    async fn wait_for_fork(&self, layout: &Layout) -> Result<u64> {
        let (control, wait) = (layout.control(), Wait::up_to(WRITER_TIMEOUT));
        let settled = loop {
            match control.histories().await {
                Ok(histories) if histories.present.backtrack.is_none() => break histories,
                _ if wait.pause_async().await => {}
                _ => fail!(Timeout, "the backtrack has not happened yet";
                    "the writer carries it out as soon as it can; `borealis status` shows what is missing"),
            }
        };
        let descriptor = present_volume(&settled)?;
        require!(descriptor.volume.to_string() != self.from_volume, Unavailable, "{}", settled.refusal.unwrap_or_default();
            "the cluster goes on where it was; `borealis status` shows which storage nodes answer");
        Ok(descriptor.last().map_or(0, |timeline| timeline.epoch.raw()))
    }
}

pub(super) fn present_volume(histories: &message::Histories) -> Result<VolumeDescriptor> {
    let descriptor = histories.present.descriptor.as_ref().context("the volume is gone")?;
    Ok(VolumeDescriptor::parse(descriptor)?)
}

/// Without a running server it is not known whether the cluster replicates.
fn pending_changes(engine: EngineName) -> String {
    let changes = match engine {
        EngineName::Postgresql => "disables all subscriptions",
        EngineName::Mariadb | EngineName::Mysql => {
            "resets the binlog, which stops its replicas, and stops replication into the cluster"
        }
    };
    format!("the next start {changes}")
}

/// Waits until the writer, and every reader that answers, is in `epoch` or a later one, or until the writer fails to start.
pub(super) async fn wait_for_instances(layout: &Layout, epoch: u64) -> Result<InstanceStatus> {
    let wait = Wait::up_to(WRITER_TIMEOUT);
    loop {
        let cluster = Cluster::load(layout)?;
        let working = if cluster.is_stopped {
            InstanceState::Stopped
        } else {
            InstanceState::Available
        };
        let (mut writer, mut has_readers) = (None, true);
        for instance in cluster.instances.iter().filter(|instance| !instance.retired) {
            let status = instance_status(layout, &instance.name).await.ok();
            let is_there = status
                .as_ref()
                .map(|status| (status.state == working || status.is_paused) && Some(epoch) <= status.epoch);
            match instance.reader {
                true => has_readers &= is_there != Some(false) || READERS_TIMEOUT < wait.elapsed(),
                false => writer = status.filter(|status| is_there == Some(true) || status.failure.is_some()),
            }
        }
        if let Some(writer) = writer.filter(|writer| has_readers || writer.failure.is_some()) {
            return Ok(writer);
        }
        require!(wait.pause_async().await, Timeout, "the cluster has its new volume, but the writer does not answer yet";
            "`borealis status` shows why");
    }
}

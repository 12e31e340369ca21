//! From a recovery target to the position at which a fork leaves one of a cluster's volumes.

use anyhow::{Context as _, Result};
use cluster_records::layout::{Cluster, Layout, Stage};
use cluster_records::{global, writer_slots};
use compute::pin::Pin;
use compute::target_search::{Flush, TargetError, TargetSearch};
use control_api::storage::describe_retention;
use control_api::time::{RecoveryTarget, Time};
use control_api::{Error, error, fail};
use daemon_clients::probe::caller;
use daemon_clients::writers::Source;
use jiff::{SignedDuration, Timestamp};
use metadata_store::message::Abandonment;
use node_link::Caller;
use serde::{Deserialize, Serialize};
use tokio::task::spawn_local;
use units::{Epoch, Lsn, Position};
use volume::VolumeDescriptor;

use crate::context::Context;
use crate::times::{of_micros, shown, warn_of_doubt};

/// One of a cluster's volumes.
pub(super) struct Timeline {
    pub(super) descriptor: VolumeDescriptor,
    /// Where its durable log ends. Without a running writer, the present one may go further.
    pub(super) end: Lsn,
    /// `None` for the present one.
    pub(super) leaving: Option<Abandonment>,
}

/// A cluster's volumes. Nothing of the present one is garbage-collected while this lives.
pub(super) struct Timelines {
    pub(super) present: Timeline,
    /// Oldest first.
    pub(super) abandoned: Vec<Timeline>,
    pub(super) caller: Caller,
    /// The error says why the writer gave none.
    pin: Result<Pin, Error>,
}

/// A state of a cluster that was asked for.
pub(super) struct Target<'a> {
    pub(super) timeline: &'a Timeline,
    pub(super) position: Position,
    /// The time that the user named, or else that of the state's last commit.
    pub(super) time: Timestamp,
}

/// The same state, in the form that a job records.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct ForkPoint {
    pub(super) volume: String,
    pub(super) epoch: u64,
    pub(super) lsn: u64,
}

impl<'a> Target<'a> {
    fn new(timeline: &'a Timeline, flush: Flush) -> Target<'a> {
        Target {
            timeline,
            position: flush.end,
            time: of_micros(flush.written_at_us),
        }
    }

    pub(super) fn at(self, time: Timestamp) -> Target<'a> {
        Target { time, ..self }
    }

    pub(super) fn fork_point(&self) -> ForkPoint {
        ForkPoint {
            volume: self.timeline.descriptor.volume.to_string(),
            epoch: self.position.epoch.raw(),
            lsn: self.position.lsn.raw(),
        }
    }
}

impl ForkPoint {
    pub(super) fn position(&self) -> Position {
        Position::new(Epoch::from_raw(self.epoch), Lsn::from_raw(self.lsn))
    }
}

impl Timelines {
    pub(super) async fn of(layout: &Layout) -> Result<Timelines> {
        let (cluster, name) = (Cluster::load(layout)?, layout.name());
        if cluster.stage() != Stage::Ready {
            fail!(InvalidState, "{name} is being created or removed"; "`borealis cluster list` shows the clusters");
        }
        let source = Source::of(layout, &cluster).await?;
        source.catch_up().await?;
        let (control, writer) = (source.layout.control(), &source.name);
        let hint = "`borealis status` shows what is missing, `borealis up` starts everything";
        let ask = async || {
            control
                .histories()
                .await
                .map_err(|error| error!(Unavailable, "{error}"; "{hint}"))
        };
        let before = ask().await?;
        let feed_socket = layout.feed_socket(writer);
        let pin = Pin::take(&feed_socket).await;
        let pin = pin.map_err(
            |error| error!(Unavailable, "{writer} of {name} does not tell where the log ends: {error}"; "{hint}"),
        );
        let histories = ask().await?;
        let text = histories
            .present
            .descriptor
            .context(error!(InvalidState, "there is no volume yet"))?;
        let descriptor = VolumeDescriptor::parse(&text)?;
        let epoch = descriptor.last().map(|timeline| timeline.epoch.raw());
        let group = writer_slots::group(layout, &cluster).await?;
        // Otherwise the pin may be of another timeline.
        if pin.is_ok() && [Some(before.present.epoch), Some(histories.present.epoch)] != [epoch; 2]
            || histories.present.backtrack.is_some()
            || group.is_some_and(|group| group.backtrack.is_some() || !cluster.has_several_writers())
        {
            fail!(Busy, "{name} is getting another writer, or is being backtracked or upgraded"; "try again in a moment");
        }
        let left = match cluster.has_several_writers() {
            true => layout.control().histories().await?.left,
            false => histories.left,
        };
        // Only a region's superseded volume has states that its successor lacks.
        let is_regional = global::file(layout).exists();
        let left = left
            .iter()
            .filter(|left| is_regional || !left.leaving.is_superseded)
            .map(|left| {
                Ok(Timeline {
                    descriptor: VolumeDescriptor::parse(&left.descriptor)?,
                    end: Lsn::from_raw(left.leaving.end),
                    leaving: Some(left.leaving),
                })
            });
        let caller = caller(layout)?;
        let end = match &pin {
            Ok(pin) => pin.durable,
            Err(_) => TargetSearch::known_end(&descriptor, &caller).await.map_err(explain)?,
        };
        Ok(Timelines {
            abandoned: left.collect::<Result<_>>()?,
            present: Timeline {
                descriptor,
                end,
                leaving: None,
            },
            caller,
            pin,
        })
    }

    /// Fails if commits may follow [`Timeline::end`]. Only the writer can rule that out for the present timeline.
    fn require_known_end(&self, timeline: &Timeline) -> Result<()> {
        match &self.pin {
            Err(reason) if timeline.leaving.is_none() => Err(reason.clone().into()),
            _ => Ok(()),
        }
    }

    /// For how long old versions, and volumes that were left, are kept.
    pub(super) fn window(&self) -> SignedDuration {
        SignedDuration::from_secs(self.present.descriptor.retention_seconds.cast_signed())
    }

    pub(super) async fn search(&self, timeline: &Timeline) -> Result<TargetSearch> {
        let search = TargetSearch::of(&timeline.descriptor, timeline.end, &self.caller).await;
        let pin = self.pin.as_ref().ok().filter(|_| timeline.leaving.is_none());
        Ok(search.map_err(explain)?.since(pin.map_or(Lsn::ZERO, |pin| pin.floor)))
    }

    /// The timeline of a fork point that was found earlier.
    pub(super) fn containing(&self, point: &ForkPoint) -> Result<&Timeline> {
        let mut all = std::iter::once(&self.present).chain(&self.abandoned);
        let found = all.find(|timeline| timeline.descriptor.volume.to_string() == point.volume);
        found.context(error!(NotRestorable, "the chosen state is no longer kept"; "{LONGER}"))
    }

    /// The volume on whose nodes a fork of `original` is placed. One writer's volume may have fewer groups than another's.
    pub(super) fn placement_for<'a>(&'a self, original: &'a VolumeDescriptor) -> &'a VolumeDescriptor {
        std::cmp::max_by_key(original, &self.present.descriptor, |volume| volume.groups.len())
    }

    /// The end of a timeline.
    pub(super) async fn end_of<'a>(&self, timeline: &'a Timeline) -> Result<Target<'a>> {
        self.require_known_end(timeline)?;
        let flush = self.search(timeline).await?.last().await.map_err(explain)?;
        Ok(Target::new(timeline, flush))
    }

    /// The history that the cluster had at a time, unless a later one has log of its own from before it: the clock may have been set
    /// back since. One that does not answer keeps no older one from being found.
    async fn timeline_at(&self, context: &Context<'_>, at_us: u64) -> &Timeline {
        let newest_first = std::iter::once(&self.present).chain(self.abandoned.iter().rev());
        let births = self.abandoned.iter().rev().map_while(|before| before.leaving);
        let later = newest_first.zip(births.take_while(|birth| at_us < birth.at_us));
        // All are asked at once, so that a time behind many backtracks is found hardly later than a near one.
        let asked = Vec::from_iter(later.map(|(timeline, birth)| {
            let (descriptor, end, caller) = (timeline.descriptor.clone(), timeline.end, self.caller.clone());
            let born = Lsn::from_raw(birth.to);
            let has_written = spawn_local(async move {
                let search = TargetSearch::of(&descriptor, end, &caller).await?;
                Ok(born < search.since(born).last_by(at_us).await?.end.lsn)
            });
            (birth, has_written)
        }));
        let mut timeline = &self.present;
        for ((birth, has_written), before) in asked.into_iter().zip(self.abandoned.iter().rev()) {
            match has_written.await.expect("it does not panic") {
                Ok(true) => break,
                Ok(false) | Err(TargetError::TooEarly(_)) => {}
                Err(error) => {
                    let since = shown(of_micros(birth.at_us));
                    context.warn(format!("the timeline that began at {since} is not searched: {error}"));
                }
            }
            timeline = before;
        }
        timeline
    }

    /// A time is looked for in the volume that the cluster had then, an LSN in the present one.
    pub(super) async fn find(&self, context: &Context<'_>, target: RecoveryTarget) -> Result<Target<'_>> {
        let at = match target {
            RecoveryTarget::Time(Time(at)) => at,
            RecoveryTarget::Lsn(lsn) => {
                let lsn = Lsn::from_raw(lsn);
                if self.present.end < lsn {
                    self.require_known_end(&self.present)?;
                }
                let flush = self.search(&self.present).await?.of_lsn(lsn).await;
                return Ok(Target::new(
                    &self.present,
                    flush.map_err(explain).with_context(|| lsn.to_string())?,
                ));
            }
        };
        // A history that was left before then is gone, and another one would answer in its place.
        if at < Timestamp::now() - self.window() {
            let kept = describe_retention(self.present.descriptor.retention_seconds);
            fail!(NotRestorable, "{} is before the retention period: {kept}", shown(at); "{LONGER}");
        }
        let at_us = at.as_microsecond().unsigned_abs();
        let timeline = self.timeline_at(context, at_us).await;
        let now_us = Timestamp::now().as_microsecond().unsigned_abs();
        let end_us = timeline.leaving.map_or(now_us, |leaving| leaving.at_us);
        let found = self.search(timeline).await?.of_time(at_us, end_us).await;
        let (flush, doubt) = found.map_err(explain).with_context(|| shown(at))?;
        if self.pin.is_err() && self.search(timeline).await?.last().await.map_err(explain)? == flush {
            self.require_known_end(timeline)?;
        }
        doubt.into_iter().for_each(|doubt| warn_of_doubt(context, doubt));
        Ok(Target::new(timeline, flush).at(at))
    }
}

const LONGER: &str = "`borealis backtrack --list` shows what is kept; `borealis retention` keeps more from now on";

pub(super) fn explain(error: TargetError) -> Error {
    match &error {
        TargetError::TooEarly(first) => {
            let (at, lsn) = (shown(of_micros(first.written_at_us)), first.end.lsn);
            error!(NotRestorable, "{error}: what is kept begins at {at} ({lsn})"; "{LONGER}")
        }
        TargetError::TooLate(_) => {
            error!(NotRestorable, "{error}"; "`borealis backtrack --undo` returns to an abandoned timeline")
        }
        _ => error!(Unavailable, "{error}"; "`borealis status` shows which storage nodes answer"),
    }
}

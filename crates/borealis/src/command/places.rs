//! From a moment to the place where a fork leaves one of a cluster's volumes.

use std::path::PathBuf;

use anyhow::{Context, Result, anyhow, bail};
use compute::moments::{Flush, MomentError, Moments};
use compute::pin::Pin;
use control_plane::message::Leaving;
use jiff::{SignedDuration, Timestamp};
use node_link::Caller;
use units::Lsn;
use volume::VolumeDescriptor;

use super::moment::{Moment, of_micros, shown, tell_doubt, tell_if_twice};
use super::retention;
use crate::asking::caller;
use crate::layout::{Cluster, Layout, Stage};

/// One of a cluster's volumes.
pub(super) struct History {
    pub(super) descriptor: VolumeDescriptor,
    /// Where its durable log ends.
    pub(super) end: Lsn,
    /// `None` for the present one.
    pub(super) leaving: Option<Leaving>,
}

/// A cluster's volumes. Nothing of the present one is folded while this lives.
pub(super) struct Places {
    pub(super) present: History,
    /// Oldest first.
    pub(super) left: Vec<History>,
    pub(super) caller: Caller,
    feed_socket: PathBuf,
    _pin: Pin,
}

impl Places {
    pub(super) async fn of(layout: &Layout) -> Result<Places> {
        let (cluster, name) = (Cluster::load(layout)?, layout.name());
        if cluster.stage() != Stage::Ready {
            bail!("{name} is being made or removed\nhint:  `borealis cluster list` shows how the clusters are");
        }
        let control = layout.control();
        let hint = "hint:  `borealis status` shows what is missing, `borealis up` starts everything";
        let ask = async || control.histories().await.map_err(|error| anyhow!("{error}\n{hint}"));
        let before = ask().await?;
        let writer = &cluster.writer().context("no instance is the writer")?.name;
        let feed_socket = layout.feed_socket(writer);
        let pin = Pin::take(&feed_socket).await;
        let pin =
            pin.map_err(|error| anyhow!("{writer} of {name} does not tell where the log ends: {error}\n{hint}"))?;
        let histories = ask().await?;
        let text = histories.present.descriptor.context("there is no volume yet")?;
        let descriptor = VolumeDescriptor::parse(&text)?;
        let reign = descriptor.last().map(|timeline| timeline.epoch.raw());
        // Otherwise the pin may be of another history.
        if [Some(before.present.epoch), Some(histories.present.epoch)] != [reign; 2]
            || histories.present.backtrack.is_some()
        {
            bail!("{name} is getting another writer, or is being backtracked\nhint:  try again in a moment");
        }
        let left = histories.left.iter().map(|left| {
            Ok(History {
                descriptor: VolumeDescriptor::parse(&left.descriptor)?,
                end: Lsn::from_raw(left.leaving.end),
                leaving: Some(left.leaving),
            })
        });
        Ok(Places {
            left: left.collect::<Result<_>>()?,
            present: History {
                descriptor,
                end: pin.durable,
                leaving: None,
            },
            caller: caller(layout)?,
            feed_socket,
            _pin: pin,
        })
    }

    /// Has the writer look for an order at once, as long as the answer lives. One that does not hear this looks within a second.
    pub(super) async fn alert_writer(&self) -> Option<Pin> {
        Pin::take(&self.feed_socket).await.ok()
    }

    /// For how long old versions, and volumes that were left, are kept.
    pub(super) fn window(&self) -> SignedDuration {
        SignedDuration::from_secs(self.present.descriptor.retention_seconds.cast_signed())
    }

    pub(super) async fn moments(&self, history: &History) -> Result<Moments> {
        Moments::of(&history.descriptor, history.end, &self.caller)
            .await
            .map_err(explain)
    }

    /// The end of a history.
    pub(super) async fn end_of(&self, history: &History) -> Result<Flush> {
        self.moments(history).await?.last().await.map_err(explain)
    }

    /// Whether the history that began with `birth` has log of its own from before a time: the clock may have been set back since.
    /// One that does not answer keeps no older one from being found.
    async fn has_written_by(&self, history: &History, birth: Leaving, at_us: u64) -> bool {
        let born = Lsn::from_raw(birth.to);
        let moments = Moments::of(&history.descriptor, history.end, &self.caller).await;
        match async { moments?.since(born).last_by(at_us).await }.await {
            Ok(flush) => born < flush.end.lsn,
            Err(MomentError::TooEarly(_)) => false,
            Err(error) => {
                let since = shown(of_micros(birth.at_us));
                eprintln!("warning: the history that began at {since} is not searched: {error}");
                false
            }
        }
    }

    /// A time is looked for in the volume that the cluster had then, an LSN in the present one.
    pub(super) async fn find(&self, moment: &Moment) -> Result<(&History, Flush)> {
        tell_if_twice(moment);
        let at = match *moment {
            Moment::Time { at, .. } => at,
            Moment::Lsn(lsn) => {
                let flush = self.moments(&self.present).await?.of_lsn(lsn).await;
                return Ok((&self.present, flush.map_err(explain).with_context(|| lsn.to_string())?));
            }
        };
        // A history that was left before then is gone, and another one would answer in its place.
        if at < Timestamp::now() - self.window() {
            let kept = retention::words(self.present.descriptor.retention_seconds);
            bail!("{} is before the window: {kept}\nhint:  {LONGER}", shown(at));
        }
        let at_us = at.as_microsecond().unsigned_abs();
        let mut history = &self.present;
        for before in self.left.iter().rev() {
            match before.leaving {
                Some(leaving) if at_us < leaving.at_us && !self.has_written_by(history, leaving, at_us).await => {
                    history = before
                }
                _ => break,
            }
        }
        let now_us = Timestamp::now().as_microsecond().unsigned_abs();
        let end_us = history.leaving.map_or(now_us, |leaving| leaving.at_us);
        let found = self.moments(history).await?.of_time(at_us, end_us).await;
        let (flush, doubt) = found.map_err(explain).with_context(|| shown(at))?;
        doubt.into_iter().for_each(tell_doubt);
        Ok((history, flush))
    }
}

const LONGER: &str = "`borealis backtrack --list` shows what is kept; `borealis retention` keeps more from now on";

pub(super) fn explain(error: MomentError) -> anyhow::Error {
    match &error {
        MomentError::TooEarly(first) => {
            let (at, lsn) = (shown(of_micros(first.written_at_us)), first.end.lsn);
            anyhow!("{error}: what is kept begins at {at} ({lsn})\nhint:  {LONGER}")
        }
        MomentError::TooLate(_) => {
            anyhow!("{error}\nhint:  `borealis backtrack --undo` returns to a history that was left")
        }
        _ => anyhow!("{error}\nhint:  `borealis status` shows which storage nodes answer"),
    }
}

//! From a moment to the place where a fork leaves one of a cluster's volumes.

use std::path::PathBuf;

use anyhow::{Context, Result, anyhow, bail};
use compute::pin::Pin;
use compute::target_search::{Flush, TargetError, TargetSearch};
use jiff::{SignedDuration, Timestamp};
use metadata_store::message::Abandonment;
use node_link::Caller;
use tokio::task::spawn_local;
use units::Lsn;
use volume::VolumeDescriptor;

use super::moment::{Moment, of_micros, shown, tell_doubt, tell_if_twice};
use super::retention;
use cluster_config::asking::caller;
use cluster_config::layout::{Cluster, Layout, Stage};

/// One of a cluster's volumes.
pub(super) struct History {
    pub(super) descriptor: VolumeDescriptor,
    /// Where its durable log ends. Without a running writer, the present one may go further.
    pub(super) end: Lsn,
    /// `None` for the present one.
    pub(super) leaving: Option<Abandonment>,
}

/// A cluster's volumes. Nothing of the present one is folded while this lives.
pub(super) struct Places {
    pub(super) present: History,
    /// Oldest first.
    pub(super) left: Vec<History>,
    pub(super) caller: Caller,
    feed_socket: PathBuf,
    /// The error says why the writer gave none.
    pin: Result<Pin, String>,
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
        let pin = pin.map_err(|error| format!("{writer} of {name} does not tell where the log ends: {error}\n{hint}"));
        let histories = ask().await?;
        let text = histories.present.descriptor.context("there is no volume yet")?;
        let descriptor = VolumeDescriptor::parse(&text)?;
        let reign = descriptor.last().map(|timeline| timeline.epoch.raw());
        // Otherwise the pin may be of another history.
        if pin.is_ok() && [Some(before.present.epoch), Some(histories.present.epoch)] != [reign; 2]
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
        let caller = caller(layout)?;
        let end = match &pin {
            Ok(pin) => pin.durable,
            Err(_) => TargetSearch::known_end(&descriptor, &caller).await.map_err(explain)?,
        };
        Ok(Places {
            left: left.collect::<Result<_>>()?,
            present: History {
                descriptor,
                end,
                leaving: None,
            },
            caller,
            feed_socket,
            pin,
        })
    }

    /// Fails if commits may follow [`History::end`]. Only the writer can rule that out for the present history.
    fn require_known_end(&self, history: &History) -> Result<()> {
        match &self.pin {
            Err(reason) if history.leaving.is_none() => bail!("{reason}"),
            _ => Ok(()),
        }
    }

    /// Has the writer look for an order at once, as long as the answer lives. One that does not hear this looks within a second.
    pub(super) async fn alert_writer(&self) -> Option<Pin> {
        Pin::take(&self.feed_socket).await.ok()
    }

    /// For how long old versions, and volumes that were left, are kept.
    pub(super) fn window(&self) -> SignedDuration {
        SignedDuration::from_secs(self.present.descriptor.retention_seconds.cast_signed())
    }

    pub(super) async fn moments(&self, history: &History) -> Result<TargetSearch> {
        TargetSearch::of(&history.descriptor, history.end, &self.caller)
            .await
            .map_err(explain)
    }

    /// The end of a history.
    pub(super) async fn end_of(&self, history: &History) -> Result<Flush> {
        self.require_known_end(history)?;
        self.moments(history).await?.last().await.map_err(explain)
    }

    /// The history that the cluster had at a time, unless a later one has log of its own from before it: the clock may have been set
    /// back since. One that does not answer keeps no older one from being found.
    async fn history_at(&self, at_us: u64) -> &History {
        let newest_first = std::iter::once(&self.present).chain(self.left.iter().rev());
        let births = self.left.iter().rev().map_while(|before| before.leaving);
        let later = newest_first.zip(births.take_while(|birth| at_us < birth.at_us));
        // All are asked at once, so that a time behind many backtracks is found hardly later than a near one.
        let asked = Vec::from_iter(later.map(|(history, birth)| {
            let (descriptor, end, caller) = (history.descriptor.clone(), history.end, self.caller.clone());
            let born = Lsn::from_raw(birth.to);
            let has_written = spawn_local(async move {
                let moments = TargetSearch::of(&descriptor, end, &caller).await?;
                Ok(born < moments.since(born).last_by(at_us).await?.end.lsn)
            });
            (birth, has_written)
        }));
        let mut history = &self.present;
        for ((birth, has_written), before) in asked.into_iter().zip(self.left.iter().rev()) {
            match has_written.await.expect("it does not panic") {
                Ok(true) => break,
                Ok(false) | Err(TargetError::TooEarly(_)) => {}
                Err(error) => {
                    let since = shown(of_micros(birth.at_us));
                    eprintln!("warning: the history that began at {since} is not searched: {error}");
                }
            }
            history = before;
        }
        history
    }

    /// A time is looked for in the volume that the cluster had then, an LSN in the present one.
    pub(super) async fn find(&self, moment: &Moment) -> Result<(&History, Flush)> {
        tell_if_twice(moment);
        let at = match *moment {
            Moment::Time { at, .. } => at,
            Moment::Lsn(lsn) => {
                if self.present.end < lsn {
                    self.require_known_end(&self.present)?;
                }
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
        let history = self.history_at(at_us).await;
        let now_us = Timestamp::now().as_microsecond().unsigned_abs();
        let end_us = history.leaving.map_or(now_us, |leaving| leaving.at_us);
        let found = self.moments(history).await?.of_time(at_us, end_us).await;
        let (flush, doubt) = found.map_err(explain).with_context(|| shown(at))?;
        if self.pin.is_err() && self.moments(history).await?.last().await.map_err(explain)? == flush {
            self.require_known_end(history)?;
        }
        doubt.into_iter().for_each(tell_doubt);
        Ok((history, flush))
    }
}

const LONGER: &str = "`borealis backtrack --list` shows what is kept; `borealis retention` keeps more from now on";

pub(super) fn explain(error: TargetError) -> anyhow::Error {
    match &error {
        TargetError::TooEarly(first) => {
            let (at, lsn) = (shown(of_micros(first.written_at_us)), first.end.lsn);
            anyhow!("{error}: what is kept begins at {at} ({lsn})\nhint:  {LONGER}")
        }
        TargetError::TooLate(_) => {
            anyhow!("{error}\nhint:  `borealis backtrack --undo` returns to a history that was left")
        }
        _ => anyhow!("{error}\nhint:  `borealis status` shows which storage nodes answer"),
    }
}

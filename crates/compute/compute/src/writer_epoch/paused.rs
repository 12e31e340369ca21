//! The part of a writer epoch between two servers. The volume stays open, is repaired, and can be forked.
//!
//! Invariant: the next server starts only if every process of the previous one is gone, and all its log is durable.

use std::time::Duration;

use node_link::keepalive::suspend_pings;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use units::Lsn;
use volume::RecoveredVolume;

use super::WriterEpoch;
use crate::database::{Database, VolumeEnd};
use crate::ended::Ended;
use crate::fleet::DORMANT_LOOK_PAUSE;
use crate::idle::IDLE_TICK;
use crate::log_links::CopyEvent;
use crate::pauses::Stage;

/// A paused writer becomes dormant this long after its last work, by which time the segments know all about it. It then sends no
/// heartbeats and no pings. A resume waits for no tick.
const DORMANT_AFTER: Duration = Duration::from_secs(2);
/// A dormant writer returns to its heartbeats this often, from which it learns whether it was fenced.
const DORMANT_TIME_MAX: Duration = Duration::from_secs(600);
/// A reader that is still connected after this time has missed the order to pause.
const READER_STOP_TIMEOUT: Duration = Duration::from_secs(30);

impl<D: Database> WriterEpoch<'_, D> {
    /// Maintains the volume until a server is needed.
    pub(super) async fn stay_paused(&mut self, stop: &mut watch::Receiver<bool>) -> Result<(), Ended> {
        let (pausing, fleet) = (&self.process.pausing, &self.process.watch);
        pausing.note_stopped();
        let began = Instant::now();
        let (mut worked_at, mut ticked_at, mut suspension) = (began, began, None);
        loop {
            let is_dormant = worked_at + DORMANT_AFTER <= ticked_at;
            suspension = is_dormant.then(|| suspension.unwrap_or_else(|| (suspend_pings(), fleet.slow_down())));
            // The control process's reports are a dormant writer's usual ticks.
            let interval = if is_dormant { 2 * DORMANT_LOOK_PAUSE } else { IDLE_TICK };
            tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => return Err(Ended::Stopped),
                () = pausing.demanded() => return Ok(()),
                Some(event) = self.held.shipping.copies.events.recv() => {
                    if !matches!(event.event, CopyEvent::Response(_)) {
                        worked_at = Instant::now();
                    }
                    self.held.shipping.event(event)?;
                    continue;
                }
                () = self.held.shipping.groups.wanting.notified() => {
                    worked_at = Instant::now();
                    self.held.shipping.wake_wanted()?;
                }
                steps = self.held.feed.heard() => {
                    worked_at = Instant::now();
                    for (_, done) in steps {
                        pausing.demand(Duration::ZERO);
                        done.send_replace(());
                    }
                }
                () = fleet.reported.notified() => {}
                () = sleep_until(ticked_at + interval) => {}
            }
            ticked_at = Instant::now();
            if self.tick_paused(is_dormant)? || worked_at + DORMANT_TIME_MAX <= ticked_at {
                worked_at = ticked_at;
            }
            let has_stray_reader = READER_STOP_TIMEOUT < began.elapsed() && self.held.feed.has_readers();
            let is_turned_off = is_dormant && matches!(self.process.instance.pause_policy.read(), Ok(None));
            if self.held.feed.has_starting_reader()
                || has_stray_reader
                || is_turned_off
                || self.process.mesh.is_member()
            {
                pausing.demand(Duration::ZERO);
            }
        }
    }

    /// Returns whether there is work that needs regular ticks.
    fn tick_paused(&mut self, is_dormant: bool) -> Result<bool, Ended> {
        for (reader, _) in &self.paused_readers {
            self.held.feed.release_if_disconnected(reader);
        }
        let floor = self.held.shipping.shipper.floor();
        self.held.raise_floor(self.process, Lsn::MAX);
        if !is_dormant || !self.process.status.borrow().quorum.missing.is_empty() {
            self.held.shipping.tick()?;
        }
        self.maintain(|| None)?;
        Ok(floor < self.held.shipping.shipper.floor()
            || 0 < self.held.feed.pins_count()
            || self.held.holding.holder.changes().next().is_some())
    }

    /// Starts a server at the end of the log, as a new epoch would after volume recovery.
    pub(super) async fn resume(&mut self) -> Result<D::Server, Ended> {
        let process = self.process;
        if !process.mesh.permits_writing() {
            return Err(Ended::Reassigned);
        }
        process.pausing.note_resuming();
        process.database.check_settings()?;
        let end = self.volume_end();
        let restore = async |end: VolumeEnd<'_>| process.database.restore(end).await;
        let (catalog, restored, flush) = process.restore_at(&end, &self.held.shipping.copies, restore).await?;
        *self.held.catalog.write() = catalog;
        self.held.shipping.tick()?;
        process.ship_first(&mut self.held.shipping, flush).await?;
        process.stage.set(Stage::Recovered);
        process
            .database
            .start(restored, self.held.catalog.clone(), self.held.source.clone())
    }

    /// What volume recovery would find now, as far as an engine needs it.
    fn volume_end(&self) -> RecoveredVolume {
        let (shipper, descriptor) = (&self.held.shipping.shipper, self.held.holding.holder.descriptor());
        assert_eq!(
            shipper.durable(),
            shipper.sent_end(),
            "a paused writer has no log in flight"
        );
        RecoveredVolume {
            descriptor: descriptor.clone(),
            path: shipper.path().clone(),
            members: descriptor.members(),
            membership: descriptor.groups[0].membership(),
            others: Vec::new(),
            branch: shipper.durable(),
            last: shipper.durable_position(),
            marks: self.held.shipping.last_marks.clone(),
        }
    }
}

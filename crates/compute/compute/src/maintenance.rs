//! What an epoch does for its volume at every tick, with or without a server.

use std::time::Duration;

use tokio::time::Instant;
use units::Lsn;
use wire_format::feed::{InstanceStanding, StartingPoint};

use crate::database::Database;
use crate::ended::Ended;
use crate::fleet::is_short_of_room;
use crate::gc_horizon::held_for_backup;
use crate::holding::Growth;
use crate::process::{Held, Process};
use crate::shipping::TICK;
use crate::status::Quorum;

/// So many copies are surveyed for each tick: a volume of many groups has all its copies surveyed every few ticks.
const SURVEYED_COPIES_COUNT: usize = 16;
const SURVEY_PAUSE_MAX: Duration = Duration::from_millis(500);

impl Held {
    /// Whether log is in flight or a segment is being replaced.
    pub(crate) fn has_work(&self) -> bool {
        self.shipping.shipper.durable() < self.shipping.shipper.sent_end()
            || self.holding.holder.changes().next().is_some()
    }

    /// Raises the GC horizon, but not above `limit`. What other regions need is kept only while the disks have room.
    pub(crate) fn raise_floor<D: Database>(&mut self, process: &Process<'_, D>, limit: Lsn) {
        let (durable, descriptor) = (self.source.durable(), self.holding.holder.descriptor());
        self.gc_horizon.watch_disks(durable, || {
            is_short_of_room(&process.watch.registry.borrow(), descriptor)
        });
        let for_regions = process.mesh.hold(process.instance.limits.hold_bytes_max);
        let for_regions = for_regions.filter(|_| !self.gc_horizon.is_short_of_room);
        let slots = D::slots(&self.catalog.read(), descriptor.volume);
        let for_slots = slots
            .iter()
            .filter_map(|slot| slot.needed_from)
            .min()
            .map(Lsn::from_raw);
        let for_slots = self
            .slot_hold
            .advance(for_slots, self.shipping.shipper.sent_end(), durable);
        let for_start = limit.min(D::log_needed_from(durable));
        let retained = self.gc_horizon.tick(descriptor, durable, for_start);
        let for_backup = held_for_backup(process.watch.backup_hold.get(), self.shipping.shipper.path(), durable);
        let floor = retained
            .min(for_backup)
            .min(D::log_needed_from(for_slots))
            .min(D::log_needed_from(durable.min(for_regions.unwrap_or(Lsn::MAX))))
            .min(self.source.state().lowest_read_point())
            .min(self.feed.held());
        let status = &mut *process.status.borrow_mut();
        (status.retained_from, status.unarchived_from) = (retained.raw(), for_backup.min(durable).raw());
        status.replication_slots = slots;
        self.shipping.shipper.raise_floor(floor);
        self.shipping.shipper.hold_journals(for_regions);
    }

    /// Repairs the volume, and serves the feed and the other regions. Returns whether the descriptor has changed.
    pub(crate) fn maintain<D: Database>(
        &mut self,
        process: &Process<'_, D>,
        growth: Growth,
        starting_point: impl FnOnce() -> Option<StartingPoint>,
    ) -> Result<bool, Ended> {
        process.yield_to_backtrack(&self.feed)?;
        let is_amended = self
            .holding
            .tick(&mut self.catalog.write().stripes, &mut self.shipping, growth)?;
        if is_amended {
            self.feed.note_descriptor(self.holding.holder.descriptor());
            if let Some((descriptor, ..)) = &mut *self.source.history.borrow_mut() {
                descriptor.clone_from(self.holding.holder.descriptor());
            }
        }
        process
            .mesh
            .note_volume(self.holding.holder.descriptor(), is_amended, &self.shipping);
        self.feed.tick(self.shipping.shipper.floor(), starting_point);
        if self.copy_changes != self.shipping.copies.changes {
            self.copy_changes = self.shipping.copies.changes;
            self.source.set_copies(self.shipping.copies.reads.clone());
        }
        self.holding
            .watch_space(self.shipping.copies.bytes_sent.get(), &mut process.status.borrow_mut())?;
        self.holding.note_rpo(process.instance.topology.has_rpo())?;
        self.tell(process);
        if self.next_survey <= Instant::now() {
            self.survey(process);
        }
        Ok(is_amended)
    }

    /// The part of a tick that goes through all copies.
    fn survey<D: Database>(&mut self, process: &Process<'_, D>) {
        let ticks_count = self.shipping.copies.reads.len() / SURVEYED_COPIES_COUNT;
        self.next_survey = Instant::now() + SURVEY_PAUSE_MAX.min(TICK * ticks_count as u32);
        self.shipping.note_completeness();
        if process.instance.limits.flushes_follow_round_trip() && !process.status.borrow().is_receiver {
            self.shipping.follow_round_trip();
        }
        let (shipper, status) = (&self.shipping.shipper, &mut *process.status.borrow_mut());
        status.copies = shipper.standing();
        let silent = status.copies.iter().filter(|copy| !copy.live);
        status.quorum.missing = silent.map(|copy| copy.member.node.clone()).collect();
        (status.quorum.write, status.quorum.read) = (shipper.writable().into(), shipper.readable().into());
    }

    /// Tells in the status where everything stands.
    fn tell<D: Database>(&mut self, process: &Process<'_, D>) {
        let status = &mut *process.status.borrow_mut();
        self.holding.tell(status);
        let is_blocked =
            self.shipping.is_waiting() || status.quorum.write == Quorum::Lost || status.holds_lease == Some(false);
        let is_stalled = is_blocked && !status.is_paused && status.durable == self.shipping.shipper.durable();
        self.stalled_since = is_stalled.then(|| self.stalled_since.unwrap_or_else(Instant::now));
        status.stalled_ms = self.stalled_since.map_or(0, |since| since.elapsed().as_millis() as u64);
        let (shipper, catalog) = (&self.shipping.shipper, self.catalog.read());
        let page_bytes = process.database.engine().page_bytes() as u64;
        (status.durable, status.floor) = (shipper.durable(), shipper.floor());
        status.durable_lsn = Some(status.durable.to_string());
        status.floor_lsn = Some(status.floor.to_string());
        status.size_bytes = catalog.blocks() * page_bytes;
        status.groups = catalog.stripes.groups_count() as u64;
        status.free_bytes = catalog.stripes.free_blocks() * page_bytes;
        status.retention_seconds = self.gc_horizon.window_seconds();
        status.retention_gives_way = self.gc_horizon.gives_way;
        status.log_bytes_shipped = self.shipping.copies.bytes_sent.get();
        status.pages_read = self.source.state().pages_read();
        self.feed.note_own(InstanceStanding {
            durable: status.durable,
            pages_read: status.pages_read,
            processor_permille: process.instance.topology.processor_permille(),
            ..InstanceStanding::default()
        });
    }
}

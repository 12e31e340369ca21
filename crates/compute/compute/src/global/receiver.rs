//! An epoch without a server, which appends the primary's flushes to this region's volume and feeds this region's readers.
//!
//! Invariants:
//! - It reads only a source of the term to which its own volume belongs.
//! - A group is in the descriptor before a flush or a catalog entry names it.

use std::rc::Rc;

use global_state::report::State;
use tokio::time::Interval;
use units::Lsn;
use volume::{FlushParts, VolumeDescriptor};
use wire_format::CatalogKey;

use super::reader_start::ReaderStart;
use super::source::{LatestSource, Source};
use super::stream::LogStream;
use crate::database::Database;
use crate::ended::{Ended, broken};
use crate::holding::Growth;
use crate::idle::{IDLE_TICK, Idleness};
use crate::metrics::LOG_RECEIVED_BYTES;
use crate::pauses::Stage;
use crate::process::{Held, OpenVolume, Process};
use crate::shipping::TICK;
use crate::status::{InstanceState, Role};
use crate::system::now_us;

/// The primary has cut the flushes already, so waiting would not make them fewer.
const SMALL_FLUSHES_MAX: usize = 512;

pub(super) struct Receiver<'a, D> {
    process: &'a Process<'a, D>,
    held: Held,
    ticks: Interval,
    idleness: Idleness,
    reader_start: ReaderStart,
    /// How many groups the primary's volume is known to have.
    groups_count: usize,
    /// The last record end that was submitted.
    boundary: Lsn,
}

impl<'a, D: Database> Receiver<'a, D> {
    pub(super) async fn start(process: &'a Process<'a, D>, volume: OpenVolume) -> Result<Receiver<'a, D>, Ended> {
        let (_, catalog) = process.read_end(&volume.0, &volume.1).await?;
        let mut held = process.hold_with(volume, catalog, None).await?;
        held.shipping.shipper.limit_small_flushes(SMALL_FLUSHES_MAX);
        held.feed.release(&process.instance.name);
        process.stage.set(Stage::Available);
        let status = &mut *process.status.borrow_mut();
        (status.role, status.state, status.is_receiver) = (Some(Role::Writer), InstanceState::Available, true);
        (status.epoch, status.failure, status.cache) = (Some(held.shipping.shipper.epoch().raw()), None, None);
        Ok(Receiver {
            process,
            boundary: held.shipping.shipper.durable(),
            held,
            ticks: tokio::time::interval(TICK),
            idleness: Idleness::default(),
            reader_start: ReaderStart::default(),
            groups_count: 0,
        })
    }

    /// The descriptor and the durable LSN.
    pub(super) fn volume(&self) -> (VolumeDescriptor, Lsn) {
        (
            self.held.holding.holder.descriptor().clone(),
            self.held.shipping.shipper.durable(),
        )
    }

    /// Repairs the volume and feeds the readers without appending anything.
    pub(super) async fn maintain(&mut self) -> Result<!, Ended> {
        loop {
            self.step().await?;
        }
    }

    /// Appends the primary's log. Returns when its journals no longer have what follows, and every whole record is durable here.
    pub(super) async fn stream(&mut self) -> Result<(), Ended> {
        let (latest, mut stream, mut changes) = (LatestSource::default(), None, self.process.mesh.changes());
        loop {
            self.follow_source(&latest, &mut stream)?;
            // The durable LSN cannot advance within a record, so the window yields to it (protocol.md, hole 26).
            let shipper = &self.held.shipping.shipper;
            let has_room = shipper.can_submit() || self.boundary <= shipper.durable();
            tokio::select! {
                stepped = self.step() => stepped?,
                Ok(()) = changes.changed() => {}
                Some(next) = async { Some(stream.as_mut()?.1.next().await) }, if has_room => match next {
                    Ok(flush) => self.append(flush).await?,
                    Err(why) => break tracing::info!(%why, "receiver.catch_up"),
                },
            }
        }
        drop(stream);
        while self.held.shipping.shipper.durable() < self.boundary {
            self.step().await?;
        }
        Ok(())
    }

    /// Keeps the stream at the primary's latest source, and reports whether that is heard.
    fn follow_source(
        &mut self,
        latest: &LatestSource,
        stream: &mut Option<(Rc<Source>, LogStream)>,
    ) -> Result<(), Ended> {
        let Process { mesh, instance, .. } = self.process;
        let is_new = |source: &Rc<Source>| stream.as_ref().is_none_or(|(known, _)| !Rc::ptr_eq(known, source));
        if let Some(source) = latest
            .get(mesh, &instance.caller)
            .filter(|source| source.term == mesh.term() && is_new(source))
        {
            let next = match stream.take() {
                Some((_, mut stream)) => stream.set_source(&source.descriptor, &source.caller).map(|()| stream),
                None => LogStream::start(&source.descriptor, &source.caller, self.boundary),
            };
            self.groups_count = self.groups_count.max(source.descriptor.groups.len());
            *stream = Some((source, next.map_err(|error| broken("the primary's volume", &error))?));
        }
        match stream {
            Some((_, stream)) if stream.is_connected() => mesh.note_state(State::Streaming, None),
            _ => mesh.note_state(
                State::Disconnected,
                stream.as_ref().and_then(|(_, stream)| stream.problem()),
            ),
        }
        Ok(())
    }

    async fn append(&mut self, mut flush: FlushParts) -> Result<(), Ended> {
        if self.idleness.note_work() {
            self.ticks.reset();
            self.held.shipping.tick()?;
        }
        let needed = groups_count_of(&flush);
        self.groups_count = self.groups_count.max(needed);
        while self.held.holding.holder.descriptor().groups.len() < needed {
            self.step().await?;
        }
        let Held {
            shipping,
            gc_horizon,
            feed,
            catalog,
            ..
        } = &mut self.held;
        // Each region has its own clock and its own retention period.
        flush.catalog.retain(|entry| entry.key != CatalogKey::DurableTimes);
        gc_horizon.ride_along(&mut flush);
        for entry in &flush.catalog {
            catalog.write().take(&entry.key, entry.value.as_ref());
        }
        let (after, now_us) = (shipping.shipper.sent_end(), now_us().unsigned_abs());
        let log_bytes = flush.end.raw().saturating_sub(after.raw());
        LOG_RECEIVED_BYTES.add(log_bytes);
        self.process.status.borrow_mut().log_bytes_received += log_bytes;
        self.boundary = flush.boundary;
        feed.keep(after, &flush, now_us);
        shipping.submit_at(now_us, flush)
    }

    /// Waits for the next event of the volume or of its readers, and handles it. Cancel-safe.
    async fn step(&mut self) -> Result<(), Ended> {
        let Held { shipping, feed, .. } = &mut self.held;
        tokio::select! {
            Some(event) = shipping.copies.events.recv() => shipping.events_from(event),
            () = shipping.groups.wanting.notified() => shipping.wake_wanted(),
            // A planned failover within the region has no transactions to wait for.
            steps = feed.heard() => {
                steps.into_iter().for_each(|(_, done)| done.send_replace(()));
                Ok(())
            }
            _ = self.ticks.tick() => self.tick(),
        }
    }

    fn tick(&mut self) -> Result<(), Ended> {
        let (process, durable) = (self.process, self.held.shipping.durable());
        self.held.raise_floor(process, self.reader_start.hold());
        self.held.shipping.tick()?;
        self.held.maintain(process, Growth::UpTo(self.groups_count), || {
            self.reader_start.poll(&process.mesh, durable)
        })?;
        let shipper = &self.held.shipping.shipper;
        process.status.borrow_mut().in_flight_bytes = shipper.sent_end().raw().saturating_sub(shipper.durable().raw());
        for caller in process.mesh.take_settings_checks() {
            // The caller may have timed out.
            drop(caller.send(process.database.check_settings()));
        }
        self.idleness.note_tick(self.held.has_work());
        if self.idleness.is_idle() {
            self.ticks.reset_after(IDLE_TICK);
        }
        Ok(())
    }
}

/// How many groups a volume needs for this flush.
fn groups_count_of(flush: &FlushParts) -> usize {
    let stripes = flush
        .catalog
        .iter()
        .filter(|entry| matches!(entry.key, CatalogKey::Stripes { .. }));
    let assigned = stripes.filter_map(|entry| Some(u32::from_le_bytes(*entry.value.as_ref()?.first_chunk()?)));
    let highest = flush.others.iter().map(|(group, _)| group.raw()).chain(assigned).max();
    highest.unwrap_or(0) as usize + 1
}

//! The shipper, carried out: its messages on the connections, their answers back to it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorum::Membership;
use tokio::sync::watch;
use tokio::time::{Instant, Interval};
use units::{Epoch, GroupId, Lsn, SegmentId};
use volume::{FlushParts, GroupMembers, Shipper, ShipperEffect};
use wire_format::Member;

use crate::copies::Copies;
use crate::ended::{Ended, broken};
use crate::groups::Groups;
use crate::latency;
use crate::log_links::{CopyEvent, LogEvent};
use crate::metrics::{COMMIT_SECONDS, COPY_REFUSALS, FLUSH_BYTES, FLUSHES_IN_FLIGHT};
use crate::system::now_us;

/// How often the shipper gets a tick.
pub(crate) const TICK: Duration = Duration::from_millis(10);
/// The latest flush has one of so many parts in the moving average of their times.
const AVERAGED_FLUSHES: u32 = 16;

/// A shipper with its connections.
pub(crate) struct Shipping {
    pub(crate) shipper: Shipper,
    pub(crate) copies: Copies,
    /// The engine's marks in the latest flush.
    pub(crate) last_marks: Bytes,
    durable: watch::Sender<Lsn>,
    began: Instant,
    effects: Vec<ShipperEffect>,
    /// Flushes that are not durable yet, and how long they take.
    in_flight: InFlight,
    /// What readers know of the other groups.
    pub(crate) groups: Arc<Groups>,
    /// What each copy last complained of, so that the log says it once.
    troubles: BTreeMap<SegmentId, String>,
}

impl Shipping {
    /// Takes the connections over; copies that are connected already hear of the new reign at once.
    pub(crate) fn new(shipper: Shipper, copies: Copies) -> Result<Shipping, Ended> {
        let (durable, _) = watch::channel(shipper.durable());
        let mut shipping = Shipping {
            shipper,
            copies,
            last_marks: Bytes::new(),
            durable,
            began: Instant::now(),
            effects: Vec::new(),
            in_flight: InFlight::new(Duration::ZERO),
            groups: Arc::default(),
            troubles: BTreeMap::new(),
        };
        for segment in shipping.copies.log.connected() {
            shipping.shipper.connected(segment, &mut shipping.effects);
        }
        shipping.perform()?;
        Ok(shipping)
    }

    /// The durable LSN, for tasks that wait for it.
    pub(crate) fn durable(&self) -> watch::Receiver<Lsn> {
        self.durable.subscribe()
    }

    /// When the last durable flush was written, if this epoch has sent it.
    pub(crate) fn durable_written_at_us(&self) -> Option<u64> {
        self.in_flight.durable_written_at_us
    }

    /// Whether a flush that completes a record waits for its quorum.
    pub(crate) fn is_waiting(&self) -> bool {
        self.in_flight
            .flushes
            .back()
            .is_some_and(|(boundary, ..)| self.shipper.durable() < *boundary)
    }

    fn now(&self) -> Duration {
        self.began.elapsed()
    }

    /// Sends a flush. Ask the shipper first whether there is room.
    pub(crate) fn submit(&mut self, parts: FlushParts) -> Result<(), Ended> {
        self.submit_at(parts.written_at_us, parts)
    }

    /// The same for a flush that may have been written in another region. `now_us` is this volume's time.
    pub(crate) fn submit_at(&mut self, now_us: u64, parts: FlushParts) -> Result<(), Ended> {
        let log_bytes = parts.end.raw().saturating_sub(self.shipper.sent_end().raw());
        FLUSH_BYTES.observe(log_bytes);
        self.in_flight
            .flushes
            .push_back((parts.boundary, now_us, parts.written_at_us));
        self.last_marks = parts.marks.clone();
        let submitted = self.shipper.submit(parts, &mut self.effects);
        submitted.map_err(|error| broken("the log cannot be sent", &error))?;
        self.perform()
    }

    /// A group that was just made is taken into use.
    pub(crate) fn add_group(&mut self, members: GroupMembers) -> Result<(), Ended> {
        let group = members.group;
        self.shipper.add_group(members);
        self.shipper.wake(group, &mut self.effects);
        self.perform()
    }

    /// From now on these copies of a group count, and these are sent log. The others are forgotten.
    pub(crate) fn change_members(
        &mut self,
        group: GroupId,
        membership: Membership,
        members: Vec<Member>,
    ) -> Result<(), Ended> {
        let kept: BTreeSet<SegmentId> = members.iter().map(|member| member.segment).collect();
        let before = self
            .shipper
            .standing_of(group)
            .into_iter()
            .map(|copy| copy.member.segment);
        let gone = before.filter(|segment| !kept.contains(segment)).collect();
        self.shipper
            .change_members(group, membership, members, &mut self.effects);
        self.copies.remove(&gone);
        self.perform()
    }

    /// Wakes a group: its copies are connected to.
    pub(crate) fn wake(&mut self, group: GroupId) -> Result<(), Ended> {
        self.shipper.wake(group, &mut self.effects);
        self.perform()
    }

    /// Wakes the groups that a backend wants to read.
    pub(crate) fn wake_wanted(&mut self) -> Result<(), Ended> {
        for group in self.groups.take_wanted() {
            self.shipper.wake(group, &mut self.effects);
        }
        self.perform()
    }

    /// Something happened on a connection.
    pub(crate) fn event(&mut self, event: LogEvent) -> Result<(), Ended> {
        let LogEvent { segment, event } = event;
        match event {
            CopyEvent::Connected => self.shipper.connected(segment, &mut self.effects),
            CopyEvent::Disconnected => self.shipper.disconnected(segment),
            CopyEvent::Response(response) => {
                let now = self.now();
                self.in_flight.now = now;
                self.shipper.response(now, segment, &response, &mut self.effects);
            }
        }
        self.perform()
    }

    /// The same, and for all that has happened since.
    pub(crate) fn events_from(&mut self, first: LogEvent) -> Result<(), Ended> {
        self.event(first)?;
        while let Ok(event) = self.copies.events.try_recv() {
            self.event(event)?;
        }
        Ok(())
    }

    /// Time passes.
    pub(crate) fn tick(&mut self) -> Result<(), Ended> {
        let now = self.now();
        self.in_flight.set_clocks(now);
        FLUSHES_IN_FLIGHT.set(self.in_flight.flushes.len() as u64);
        self.shipper.tick(now, &mut self.effects);
        self.perform()
    }

    /// Lets reads know how complete each copy is, by which they choose.
    pub(crate) fn note_completeness(&self) {
        for copy in &self.copies.reads {
            if let Some(complete) = self.shipper.complete_of(copy.segment) {
                copy.note_complete(complete);
            }
        }
    }

    /// Adapts the number of small flushes in flight to the network and the storage nodes. Pings on the read connections do not queue behind log.
    pub(crate) fn follow_round_trip(&mut self) {
        let lead = self
            .copies
            .reads
            .iter()
            .filter(|copy| copy.group == GroupId::LEAD && copy.link.is_connected());
        let round_trips = lead.map(|copy| copy.link.remote_round_trip().unwrap_or_default());
        let count = latency::small_flushes(round_trips.collect(), self.in_flight.mean_time);
        self.shipper.limit_small_flushes(count);
    }

    /// Waits for the next answer of a copy, or the next tick, and takes it.
    pub(crate) async fn go_on(&mut self, ticks: &mut Interval) -> Result<(), Ended> {
        tokio::select! {
            Some(event) = self.copies.events.recv() => self.event(event),
            _ = ticks.tick() => self.tick(),
        }
    }

    /// Goes on until the shipper is as wanted. `false`: it was not within the limit.
    pub(crate) async fn until(
        &mut self,
        limit: Duration,
        is_reached: impl Fn(&Shipper) -> bool,
    ) -> Result<bool, Ended> {
        let (began, mut ticks) = (Instant::now(), tokio::time::interval(TICK));
        while !is_reached(&self.shipper) && began.elapsed() < limit {
            self.go_on(&mut ticks).await?;
        }
        Ok(is_reached(&self.shipper))
    }

    fn perform(&mut self) -> Result<(), Ended> {
        while !self.effects.is_empty() {
            self.perform_once()?;
        }
        Ok(())
    }

    fn perform_once(&mut self) -> Result<(), Ended> {
        for effect in std::mem::take(&mut self.effects) {
            match effect {
                ShipperEffect::Send { segment, request } => {
                    if !self.copies.log.post(segment, &request) {
                        COPY_REFUSALS.increment();
                        let now = self.now();
                        self.shipper.not_taken(now, segment);
                    }
                }
                ShipperEffect::Connect(group, members) => {
                    let connected = self.copies.add(group, &members);
                    connected
                        .into_iter()
                        .for_each(|segment| self.shipper.connected(segment, &mut self.effects));
                }
                ShipperEffect::TooLong(error) => return Err(broken("the log cannot be sent", &error)),
                ShipperEffect::GroupAdvanced { group, durable } => self.groups.advanced(group, durable),
                ShipperEffect::DurableAdvanced(lsn) => {
                    self.in_flight.end(lsn);
                    self.durable.send_replace(lsn);
                }
                ShipperEffect::Fenced { by } => return Err(fenced(by)),
                ShipperEffect::Trouble { segment, refusal } => {
                    COPY_REFUSALS.increment();
                    let what = refusal.to_string();
                    if self.troubles.get(&segment) != Some(&what) {
                        tracing::warn!(%segment, %refusal, "copy.refuse");
                        self.troubles.insert(segment, what);
                    }
                }
            }
        }
        Ok(())
    }
}

/// Flushes that are not durable yet, and since when. Times come from clocks that were read anyway: the wall clock's when a
/// flush was made, ours when an answer came; every tick tells how far they are apart.
struct InFlight {
    /// Each with the times at which it was submitted and written, oldest first. As many as the shipper's window admits.
    flushes: VecDeque<(Lsn, u64, u64)>,
    durable_written_at_us: Option<u64>,
    /// The moving average of the time that a flush takes.
    mean_time: Duration,
    now: Duration,
    /// The wall clock at our clock's zero, in microseconds.
    zero_at_us: u64,
}

impl InFlight {
    fn new(now: Duration) -> InFlight {
        let mut in_flight = InFlight {
            flushes: VecDeque::new(),
            durable_written_at_us: None,
            mean_time: Duration::ZERO,
            now,
            zero_at_us: 0,
        };
        in_flight.set_clocks(now);
        in_flight
    }

    fn set_clocks(&mut self, now: Duration) {
        self.now = now;
        self.zero_at_us = now_us().unsigned_abs().saturating_sub(now.as_micros() as u64);
    }

    /// The volume is durable up to here.
    fn end(&mut self, durable: Lsn) {
        let now_us = self.zero_at_us + self.now.as_micros() as u64;
        while let Some((boundary, submitted_at_us, written_at_us)) = self.flushes.front()
            && *boundary <= durable
        {
            let took = Duration::from_micros(now_us.saturating_sub(*submitted_at_us));
            self.durable_written_at_us = Some(*written_at_us);
            self.mean_time = (self.mean_time * (AVERAGED_FLUSHES - 1) + took) / AVERAGED_FLUSHES;
            COMMIT_SECONDS.observe_duration(took);
            self.flushes.pop_front();
        }
    }
}

/// The end of a reign that found a later one in its place.
pub(crate) fn fenced(by: Epoch) -> Ended {
    Ended::Replaced(format!("epoch {by} holds the volume now"))
}

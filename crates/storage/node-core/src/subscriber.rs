//! The node's side of one connection that streams a volume's batches to another region.
//!
//! A shell applies the commands, makes a [`Plan`] while it holds the segments, and reads the planned batches after releasing them.
//!
//! Invariant: a subscription sends each batch once, and ends with its first refusal.

use std::collections::BTreeMap;

use page_store::PageStore;
use timeline::Path;
use units::{Lsn, Position, SegmentId, VolumeId};
use wire_format::message::Refusal;
use wire_format::stream::{Command, Update, Window};

use crate::reads::refusal;
use crate::segments::Segments;

/// The bytes of batches in one update. A longer batch travels alone.
const UPDATE_BYTES_MAX: usize = 256 << 10;
/// The batches of one segment in one update.
const BATCHES_MAX: usize = 256;
/// The refusals of one plan. They fit into a frame beside the longest batch.
const REFUSALS_MAX: usize = 64;
/// The subscriptions of one connection, which is more than a volume has groups.
const SUBSCRIPTIONS_MAX: usize = 1 << 18;

/// The subscriptions of one connection.
#[derive(Clone, Debug)]
pub struct Subscriber {
    volume: VolumeId,
    path: Option<Path>,
    lead: Option<SegmentId>,
    window: Window,
    /// How far each subscribed segment's batches have been sent.
    sent: BTreeMap<SegmentId, Lsn>,
    commands_count: u64,
}

/// An update whose batches have not been read yet.
#[derive(Debug, Default)]
pub struct Plan {
    update: Update,
    batches: Vec<(Position, SegmentId)>,
}

impl Subscriber {
    /// A connection that may read the segments of `volume`.
    pub fn new(volume: VolumeId) -> Subscriber {
        Subscriber {
            volume,
            path: None,
            lead: None,
            window: Window::default(),
            sent: BTreeMap::new(),
            commands_count: 0,
        }
    }

    /// Whether a change of the segments can give it batches to send.
    pub fn has_subscriptions(&self) -> bool {
        !self.sent.is_empty()
    }

    /// Applies the next command. An error ends the connection.
    pub fn apply(&mut self, command: Command) -> Result<(), Refusal> {
        self.commands_count += 1;
        match command {
            Command::Follow { path, lead } => (self.path, self.lead) = (Some(path), lead),
            Command::Subscribe { .. } if self.path.is_none() || SUBSCRIPTIONS_MAX <= self.sent.len() => {
                let what = format!("a stream needs a path, and has at most {SUBSCRIPTIONS_MAX} subscriptions");
                return Err(Refusal::Malformed { what });
            }
            Command::Subscribe { segment, after } => drop(self.sent.insert(segment, after)),
            Command::Unsubscribe(segment) => drop(self.sent.remove(&segment)),
            Command::Advance(window) => self.window = window,
        }
        Ok(())
    }

    /// Decides what may be sent now. No command may be applied before the plan is [read](Subscriber::read).
    pub fn plan(&self, segments: &Segments) -> Plan {
        let mut plan = Plan::default();
        plan.update.commands_count = self.commands_count;
        plan.update.drained = Some(self.window.durable.min(self.window.limit));
        let Some(path) = &self.path else { return plan };
        let find = |id: SegmentId| segments.get(&id).filter(|segment| segment.volume() == self.volume);
        let lead = self.lead.and_then(find);
        plan.update.durable = lead.map_or(Lsn::ZERO, |lead| lead.durable_along(path));
        for (&id, &sent) in &self.sent {
            let segment = find(id).ok_or(Refusal::UnknownSegment { segment: id });
            match segment.and_then(|segment| segment.streamable(path, sent, self.window, BATCHES_MAX)) {
                Ok(batches) => {
                    if batches.len() == BATCHES_MAX {
                        plan.update.drained = None;
                    }
                    plan.batches.extend(batches.into_iter().map(|batch| (batch, id)));
                }
                Err(refusal) if plan.update.refusals.len() < REFUSALS_MAX => plan.update.refusals.push((id, refusal)),
                Err(_) => plan.update.drained = None,
            }
        }
        plan
    }

    /// Reads and decrypts the oldest batches of a plan, and counts them as sent.
    pub fn read(&mut self, plan: Plan, store: &PageStore) -> Update {
        let Plan {
            mut update,
            mut batches,
        } = plan;
        batches.sort_unstable();
        let (planned_count, mut bytes) = (batches.len(), 0);
        for (position, id) in batches {
            let read = store
                .read_batch(id, position)
                .map_err(|error| refusal(error, position.epoch));
            match read.and_then(|batch| batch.ok_or(Refusal::LogCollected { oldest: position })) {
                Ok(batch) => {
                    // The stream has its own compression, and the other region may run an earlier release.
                    let batch = batch.decompressed();
                    bytes += batch.bytes().len();
                    if bytes <= UPDATE_BYTES_MAX || update.batches.is_empty() {
                        self.sent.insert(id, position.lsn);
                        update.batches.push(batch);
                    }
                    if UPDATE_BYTES_MAX <= bytes {
                        break;
                    }
                }
                Err(refusal) => {
                    update.refusals.push((id, refusal));
                    break;
                }
            }
        }
        if update.batches.len() < planned_count {
            update.drained = None;
        }
        for (id, _) in &update.refusals {
            self.sent.remove(id);
        }
        update
    }
}

/// For each volume, the LSN above which a crowded journal spares batches: that of its slowest subscriber within `lag_bytes_max` of
/// the fastest. A region that is far behind fills the journal, and dropping its batches must not interrupt the others.
pub fn spared_above(windows: &[(VolumeId, Window)], lag_bytes_max: u64) -> BTreeMap<VolumeId, Lsn> {
    let mut spared = BTreeMap::new();
    for (volume, window) in windows {
        let mut of_volume = windows.iter().filter(|(other, _)| other == volume);
        if of_volume.all(|(_, other)| other.taken <= window.taken.advanced_by(lag_bytes_max)) {
            let lowest = spared.entry(*volume).or_insert(window.taken);
            *lowest = window.taken.min(*lowest);
        }
    }
    spared
}

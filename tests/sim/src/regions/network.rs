//! The links between the regions, with a round trip of about 80 ms.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use global_state::Shared;
use global_state::report::Report;
use volume::VolumeDescriptor;

use crate::random::Random;

const LATENCY: Duration = Duration::from_millis(40);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum RegionId {
    Us,
    Eu,
    Ap,
}

impl RegionId {
    pub(super) const ALL: [RegionId; 3] = [RegionId::Us, RegionId::Eu, RegionId::Ap];

    /// It also serves as the member ID.
    pub(super) fn name(self) -> String {
        format!("{self:?}")
    }

    pub(super) fn any(random: &mut Random) -> RegionId {
        RegionId::ALL[random.below(3) as usize]
    }

    pub(super) fn others(self) -> impl Iterator<Item = RegionId> {
        RegionId::ALL.into_iter().filter(move |other| *other != self)
    }
}

/// What an epoch holder sends to the other regions.
#[derive(Clone)]
pub(super) struct Message {
    pub(super) from: RegionId,
    pub(super) shared: Shared,
    pub(super) report: Report,
    /// The primary's volume, whose log belongs to the report's term.
    pub(super) source: Option<VolumeDescriptor>,
}

pub(super) struct Network {
    random: Random,
    /// Until when nothing passes from the first region to the second.
    cuts: BTreeMap<(RegionId, RegionId), Duration>,
    messages: Vec<(Duration, RegionId, Message)>,
}

impl Network {
    pub(super) fn new(random: Random) -> Network {
        Network {
            random,
            cuts: BTreeMap::new(),
            messages: Vec::new(),
        }
    }

    pub(super) fn cut(&mut self, from: RegionId, to: RegionId, until: Duration) {
        self.cuts.insert((from, to), until);
    }

    pub(super) fn passes(&self, now: Duration, from: RegionId, to: RegionId) -> bool {
        self.cuts.get(&(from, to)).is_none_or(|until| *until <= now)
    }

    pub(super) fn connects(&self, now: Duration, one: RegionId, other: RegionId) -> bool {
        self.passes(now, one, other) && self.passes(now, other, one)
    }

    /// A message may be lost, and may also arrive much later.
    pub(super) fn broadcast(&mut self, now: Duration, message: &Message) {
        for to in message.from.others() {
            for (chance, delay_ms_max) in [(900, 10), (50, 2000)] {
                if self.passes(now, message.from, to) && self.random.chance(chance) {
                    let due = now + LATENCY + self.random.millis(0, delay_ms_max);
                    self.messages.push((due, to, message.clone()));
                }
            }
        }
    }

    pub(super) fn receive(&mut self, now: Duration, at: RegionId) -> Vec<Message> {
        let arrived = self.messages.extract_if(.., |(due, to, _)| *to == at && *due <= now);
        arrived.map(|(.., message)| message).collect()
    }
}

/// One direction of a connection, which keeps the order.
pub(super) struct Pipe<T>(VecDeque<(Duration, T)>);

impl<T> Pipe<T> {
    pub(super) fn new() -> Pipe<T> {
        Pipe(VecDeque::new())
    }

    pub(super) fn send(&mut self, now: Duration, item: T) {
        self.0.push_back((now + LATENCY, item));
    }

    pub(super) fn receive(&mut self, now: Duration) -> impl Iterator<Item = T> {
        let arrived_count = self.0.partition_point(|(due, _)| *due <= now);
        self.0.drain(..arrived_count).map(|(_, item)| item)
    }
}

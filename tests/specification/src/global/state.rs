//! The regions, the terms and the messages that have been sent.

use std::ops::{Index, IndexMut};

use super::configuration::Orders;

pub(super) const REGIONS_MAX: usize = 3;
const TERMS_MAX: usize = 6;

/// A set of small numbers.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Debug)]
pub struct Set(pub(super) u8);

impl Set {
    pub(super) fn has(self, number: u8) -> bool {
        self.0 & (1 << number) != 0
    }

    pub(super) fn insert(&mut self, number: u8) {
        self.0 |= 1 << number;
    }

    pub(super) fn union(self, other: Set) -> Set {
        Set(self.0 | other.0)
    }

    pub(super) fn includes(self, other: Set) -> bool {
        self.union(other) == self
    }
}

/// Up to four commits, in four bits each. Commits have unique numbers from 1 on.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Debug)]
pub(super) struct Log(u16);

impl Log {
    pub(super) fn end(self) -> u8 {
        (u16::BITS - self.0.leading_zeros()).div_ceil(4) as u8
    }

    pub(super) fn after(self, lsn: u8) -> Option<u8> {
        (lsn < self.end()).then(|| (self.0 >> (4 * lsn)) as u8 & 0xf)
    }

    pub(super) fn with(self, commit: u8) -> Log {
        Log(self.0 | (u16::from(commit) << (4 * self.end())))
    }

    pub(super) fn through(self, end: u8) -> Log {
        Log(self.0 & ((1_u32 << (4 * end)) - 1) as u16)
    }

    pub(super) fn commits(self) -> Set {
        Set((0..)
            .map_while(|lsn| self.after(lsn))
            .fold(0, |set, commit| set | (1 << commit)))
    }
}

/// A region.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Debug)]
pub struct RegionId(pub(super) u8);

/// A term in the order of decision, and the history that ends with it. The regions compare only the terms' epochs.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Debug)]
pub struct TermId(pub(super) u8);

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Debug)]
pub(super) struct Term {
    pub(super) parent: Option<TermId>,
    pub(super) epoch: u8,
    pub(super) failover_epoch: u8,
    pub(super) primary: RegionId,
    pub(super) start: u8,
    /// The log of its history, which only the properties read.
    pub(super) log: Log,
    /// What its sources have sent, once one is published.
    pub(super) feed: Option<Log>,
    /// The highest LSN that each region has reported in it.
    pub(super) reported: [Option<u8>; REGIONS_MAX],
    /// The sets of removed regions with which it has been sent.
    pub(super) sent_with: Set,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Intent {
    Switchover(RegionId),
    Failover,
}

/// What a region's metadata store holds.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Debug)]
pub(super) struct Record {
    pub(super) best: TermId,
    pub(super) volume: TermId,
    pub(super) removed: Set,
    pub(super) intent: Option<Intent>,
    /// The history of a seeded volume that has been adopted, and on which no epoch has begun yet.
    pub(super) seed: Option<TermId>,
}

/// What the latest epoch that has recovered the volume does.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Debug)]
pub(super) enum Duty {
    #[default]
    Undecided,
    Write,
    Receive,
    HandOver(RegionId),
    Rewind(u8),
    Detached,
}

/// A superseded epoch that an injected bug leaves able to act.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Zombie {
    pub(super) duty: Duty,
    pub(super) log: Log,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Debug)]
pub(super) struct Region {
    pub(super) record: Record,
    pub(super) duty: Duty,
    pub(super) zombie: Option<Zombie>,
    /// The durable log of its volume.
    pub(super) log: Log,
    /// The next flush, which has no write quorum yet.
    pub(super) in_flight: Option<u8>,
    /// The commits in its surplus clones.
    pub(super) surplus: Set,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Debug)]
pub(super) struct State {
    pub(super) regions: [Region; REGIONS_MAX],
    pub(super) terms: [Term; TERMS_MAX],
    pub(super) terms_count: u8,
    pub(super) remaining: Orders,
    /// A commit counts as acknowledged as soon as it is durable in its writer's region.
    pub(super) acknowledged: Set,
}

impl State {
    pub(super) fn term_ids(&self) -> impl Iterator<Item = TermId> + use<> {
        (0..self.terms_count).map(TermId)
    }

    /// The terms of a history, latest first.
    pub(super) fn history(&self, last: TermId) -> impl Iterator<Item = &Term> {
        std::iter::successors(Some(&self[last]), |term| term.parent.map(|parent| &self[parent]))
    }

    pub(super) fn contains(&self, history: TermId, epoch: u8) -> bool {
        self.history(history).any(|term| term.epoch == epoch)
    }

    pub(super) fn common_end(&self, one: TermId, other: TermId) -> u8 {
        let only_in = |own, foreign| {
            self.history(own)
                .take_while(move |term| !self.contains(foreign, term.epoch))
        };
        let later = only_in(one, other).chain(only_in(other, one));
        later.map(|term| term.start).min().unwrap_or(u8::MAX)
    }
}

impl Index<RegionId> for State {
    type Output = Region;

    fn index(&self, region: RegionId) -> &Region {
        &self.regions[usize::from(region.0)]
    }
}

impl IndexMut<RegionId> for State {
    fn index_mut(&mut self, region: RegionId) -> &mut Region {
        &mut self.regions[usize::from(region.0)]
    }
}

impl Index<TermId> for State {
    type Output = Term;

    fn index(&self, term: TermId) -> &Term {
        &self.terms[usize::from(term.0)]
    }
}

impl IndexMut<TermId> for State {
    fn index_mut(&mut self, term: TermId) -> &mut Term {
        &mut self.terms[usize::from(term.0)]
    }
}

//! Every flush that any region has written, and the properties of the regions' logs.
//!
//! A flush is named by its position in its writer's volume. Other volumes give it other epochs, but keep the name in its marks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use units::{Epoch, GroupId, Lsn, Position};
use volume::FlushParts;
use wire_format::CatalogEntry;

use super::network::RegionId;
use crate::checker::Violation;
use crate::outcome::Promise;
use crate::toy::Record;

pub(super) struct Flush {
    pub(super) previous: Position,
    pub(super) term: Epoch,
    pub(super) parts: FlushParts,
    /// The record that ends in it.
    pub(super) record: Option<Record>,
}

#[derive(Default)]
pub(super) struct Ledger {
    epochs: BTreeMap<Epoch, RegionId>,
    flushes: BTreeMap<Position, Flush>,
    names: BTreeMap<Bytes, Position>,
    /// When each flush became durable in its writer's region. From then on it may have been acknowledged.
    durable: BTreeMap<Position, Duration>,
    /// The flushes that have been durable in another region.
    replicated: BTreeSet<Position>,
    /// The last durable flush of each term's history.
    ends: BTreeMap<Epoch, Position>,
    handed_over: BTreeSet<Epoch>,
}

pub(super) fn require(holds: bool, promise: Promise, what: impl FnOnce() -> String) -> Result<(), Violation> {
    holds.then_some(()).ok_or_else(|| promise.broken(what()))
}

impl Ledger {
    pub(super) fn note_epoch(&mut self, region: RegionId, epoch: Epoch) -> Result<(), Violation> {
        let earlier = self.epochs.insert(epoch, region);
        require(earlier.is_none(), Promise::EpochsAreUnique, || {
            format!("{region:?} takes {epoch:?} after {earlier:?}")
        })
    }

    pub(super) fn note_written(&mut self, name: Position, flush: Flush) {
        self.names.insert(flush.parts.marks.clone(), name);
        self.flushes.insert(name, flush);
    }

    /// A volume is durable up to this position, which matters only if a writer has made it.
    pub(super) fn note_durable(&mut self, now: Duration, last: Position) -> Result<(), Violation> {
        let new = Vec::from_iter(self.log(last).take_while(|name| !self.durable.contains_key(name)));
        for name in new.into_iter().rev() {
            let Flush { previous, term, .. } = self.flushes[&name];
            require(!self.handed_over.contains(&term), Promise::OneRegionWrites, || {
                format!("{name} is durable after a switchover")
            })?;
            self.check_complete(term, previous)?;
            self.ends.insert(term, name);
            self.durable.insert(name, now);
        }
        Ok(())
    }

    /// A region's volume, which claims the history of `term`, is durable up to the flush `last`.
    pub(super) fn note_stored(&mut self, region: RegionId, term: Epoch, last: Position) -> Result<(), Violation> {
        let foreign = self.log(last).skip_while(|name| self.epochs[&name.epoch] == region);
        let new = Vec::from_iter(foreign.take_while(|name| !self.replicated.contains(name)));
        self.replicated.extend(new);
        let is_prefix = self.flush_at(self.end_of(term), last.lsn) == last;
        require(is_prefix, Promise::LogsFollowHistories, || {
            format!("{region:?} has {last}, which the term of {term:?} lacks")
        })
    }

    pub(super) fn note_term(&mut self, term: Epoch, start: Position) {
        self.ends.insert(term, start);
    }

    pub(super) fn note_hand_over(&mut self, term: Epoch, last: Position) -> Result<(), Violation> {
        self.handed_over.insert(term);
        self.check_complete(term, last)
    }

    /// A primary continues a term after the flush `last`.
    pub(super) fn check_complete(&self, term: Epoch, last: Position) -> Result<(), Violation> {
        let end = self.end_of(term);
        require(last == end, Promise::AcknowledgedStays, || {
            format!("a primary continues after {last} instead of {end}")
        })
    }

    /// A stream has returned a flush to a receiver whose log ends with `last`. Returns its name.
    pub(super) fn check_received(&self, last: Position, parts: &FlushParts) -> Result<Position, Violation> {
        let name = self.named(&parts.marks);
        require(self.durable.contains_key(&name), Promise::OnlyDurableLogLeaves, || {
            format!("{name} has left its region")
        })?;
        let flush = &self.flushes[&name];
        require(flush.parts == *parts, Promise::FlushesAreWhole, || {
            format!("{name} has arrived as {parts:?}")
        })?;
        require(flush.previous == last, Promise::LogsFollowHistories, || {
            format!("{name} has arrived after {last}")
        })?;
        Ok(name)
    }

    /// The commits up to `last` are acknowledged now.
    pub(super) fn check_rpo(&self, now: Duration, rpo: Duration, last: Position) -> Result<(), Violation> {
        let due = self.log(last).find(|name| self.durable[name] + rpo < now);
        let is_kept = due.is_none_or(|name| self.replicated.contains(&name));
        require(is_kept, Promise::RpoIsKept, || {
            format!("{last} is acknowledged while no secondary has {due:?}")
        })
    }

    /// The logs that end with these flushes are all that remains.
    pub(super) fn check_kept(&self, ends: impl Iterator<Item = Position>) -> Result<(), Violation> {
        let kept = BTreeSet::from_iter(ends.flat_map(|last| self.log(last)));
        let lost = self.durable.keys().find(|name| !kept.contains(name));
        require(lost.is_none(), Promise::AcknowledgedStays, || {
            format!("{lost:?} is in no volume and no surplus clone")
        })
    }

    pub(super) fn durable_count(&self) -> usize {
        self.durable.len()
    }

    pub(super) fn named(&self, marks: &Bytes) -> Position {
        self.names.get(marks).copied().unwrap_or(Position::ZERO)
    }

    pub(super) fn end_of(&self, term: Epoch) -> Position {
        self.ends.get(&term).copied().unwrap_or(Position::ZERO)
    }

    /// The latest flush at or below an LSN in the log that ends with `last`.
    pub(super) fn flush_at(&self, last: Position, lsn: Lsn) -> Position {
        self.log(last).find(|name| name.lsn <= lsn).unwrap_or(Position::ZERO)
    }

    pub(super) fn last_batch(&self, last: Position, group: GroupId) -> Lsn {
        let has_part = |name: &Position| {
            group == GroupId::LEAD || self.flushes[name].parts.others.iter().any(|(id, _)| *id == group)
        };
        self.log(last).find(has_part).map_or(Lsn::ZERO, |name| name.lsn)
    }

    pub(super) fn catalog(&self, last: Position) -> Vec<CatalogEntry> {
        let entries = self.oldest_first(last).flat_map(|flush| &flush.parts.catalog);
        let latest = BTreeMap::from_iter(entries.map(|entry| (&entry.key, entry)));
        latest
            .into_values()
            .filter(|entry| entry.value.is_some())
            .cloned()
            .collect()
    }

    /// The records that a page lists.
    pub(super) fn page(&self, last: Position, block: u32) -> Vec<Position> {
        let mut listed = Vec::new();
        let records = self.oldest_first(last).filter_map(|flush| flush.record.as_ref());
        records.for_each(|record| record.change(block, &mut listed));
        listed
    }

    fn oldest_first(&self, last: Position) -> impl Iterator<Item = &Flush> {
        Vec::from_iter(self.log(last))
            .into_iter()
            .rev()
            .map(|name| &self.flushes[&name])
    }

    /// The flushes of a log, latest first.
    fn log(&self, mut last: Position) -> impl Iterator<Item = Position> {
        std::iter::from_fn(move || {
            let previous = self.flushes.get(&last)?.previous;
            Some(std::mem::replace(&mut last, previous))
        })
    }
}

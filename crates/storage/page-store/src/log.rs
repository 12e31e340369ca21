//! A segment's share of the log, given again as it came.
//!
//! A record that changes a page is kept with the page, and is not kept twice: of each batch there is one value that says where
//! its records are. Only records that change no page of the segment stand in it themselves. Group 0 keeps the flush headers,
//! too. All of that lies under keys for parts of the log ([`Range`]), so that neither reading nor compacting takes more than a
//! part into memory.
//!
//! Invariant: whatever the path sees above the materialization point is here, since no delta above the materialization point goes.

use std::collections::BTreeMap;

use bytes::Bytes;
use timeline::Path;
use units::{Epoch, Lsn, PageKey, Position, SegmentId};
use wire_format::log::{Flushes, LogAsked, LogPart, LoggedFlush};
use wire_format::message::VersionsAsked;
use wire_format::{CodecError, Item};

use crate::error::ReadError;
use crate::header::KeptHeader;
use crate::key::{Key, Value};
use crate::layer::BlockCache;
use crate::log_index::{Place, RANGE_BITS, Range, VALUE, decode};
use crate::segment_store::SegmentStore;
use crate::store::PageStore;

/// Bytes of one answer, whatever is asked for: it has to fit into a frame.
const ANSWER_BYTES_MAX: usize = 8 << 20;
/// Records that are looked up at once: few at first, since they may be long.
const RECORDS_AT_ONCE_MIN: usize = 64;
const RECORDS_AT_ONCE_MAX: usize = 1024;
/// Parts of the log that are looked at for one answer: there may be none of the segment in them.
const RANGES_AT_ONCE: u64 = 64;
/// Flush headers after which an answer that has nothing else takes no further part of the log.
const FLUSHES_AT_ONCE: usize = 20_000;
/// An answer goes on at least so far.
const ANSWER_BYTES_MIN: usize = 4096;
/// Bytes that a record or a flush takes in an answer besides its content, about.
const ENTRY_BYTES: usize = 48;

impl PageStore {
    /// A part of the segment's log: what is visible along the path and ends above `after`. Permitted by the segment, which knows
    /// that it has all of it.
    pub fn log(&self, segment: SegmentId, asked: &LogAsked) -> Result<LogPart, ReadError> {
        let segment = self.indexed_segment(segment)?;
        let reading = LogReading {
            segment: &segment,
            path: &asked.path,
            blocks: &self.blocks,
        };
        let part = reading.part(asked);
        // What was materialized while this was read may be missing.
        match segment.horizon().map(|horizon| horizon.materialization_point()) {
            Some(materialized) if asked.after < materialized => Err(ReadError::Collected(materialized)),
            _ => self.noting_loss(&segment, part),
        }
    }

    /// The headers of some of the flushes that the path sees above the LSN of `after`, from the first one on that is still here.
    pub fn flushes(&self, segment: SegmentId, asked: &VersionsAsked) -> Result<Flushes, ReadError> {
        let segment = self.indexed_segment(segment)?;
        let reading = LogReading {
            segment: &segment,
            path: &asked.path,
            blocks: &self.blocks,
        };
        let (after, mut through) = (asked.after.lsn, asked.through.lsn);
        let (first, mut flushes) = (Range::of(after).0, Vec::new());
        for range in first..=Range::of(through).0 {
            if FLUSHES_AT_ONCE <= flushes.len() || first + RANGES_AT_ONCE <= range {
                through = Lsn::from_raw((range << RANGE_BITS) - 1);
                break;
            }
            flushes.extend(self.noting_loss(&segment, reading.flushes(Range(range), after, through))?);
        }
        // After everything was looked at: what was materialized meanwhile may be missing.
        let materialized = segment
            .horizon()
            .map_or(Lsn::ZERO, |horizon| horizon.materialization_point());
        Ok(Flushes {
            through,
            floor: materialized.max(asked.floor.lsn),
            flushes,
        })
    }
}

struct LogReading<'a> {
    segment: &'a SegmentStore,
    path: &'a Path,
    blocks: &'a BlockCache,
}

/// An answer that is being put together.
struct Answer {
    part: LogPart,
    bytes: usize,
    bytes_max: usize,
}

impl Answer {
    fn is_full(&self) -> bool {
        self.bytes_max <= self.bytes
    }

    /// Adds a record from `offset` on, or as much of it as there is room for. `false`: that was not all.
    fn add(&mut self, end: Lsn, record: Bytes, offset: usize) -> bool {
        let room = self.bytes_max.saturating_sub(self.bytes).max(1);
        let from = offset.min(record.len());
        let is_whole = record.len() - from <= room;
        let bytes = record.slice(from..record.len().min(from + room));
        self.bytes += ENTRY_BYTES + bytes.len();
        let item = match is_whole && offset == 0 {
            true => Item::Record { end, bytes },
            false => Item::Fragment {
                end,
                record_bytes: record.len() as u32,
                offset: from as u32,
                bytes,
            },
        };
        self.part.items.push(item);
        if is_whole {
            self.part.through = end;
        }
        is_whole
    }
}

impl LogReading<'_> {
    fn part(&self, asked: &LogAsked) -> Result<LogPart, ReadError> {
        let mut answer = Answer {
            part: LogPart {
                through: asked.after,
                items: Vec::new(),
                flushes: Vec::new(),
            },
            bytes: 0,
            bytes_max: (asked.bytes_max as usize).clamp(ANSWER_BYTES_MIN, ANSWER_BYTES_MAX),
        };
        let mut offset = asked.offset as usize;
        let first = Range::of(asked.after).0;
        let last = Range::of(asked.through).0.min(first + RANGES_AT_ONCE);
        for range in first..=last {
            let flushes = self.flushes(Range(range), asked.after, asked.through)?;
            let mut records = self.records(Range(range), asked)?;
            // One that ends in an earlier part may stand here, too (see `encode_all`).
            let given = answer.part.through;
            records.retain(|(position, _)| given < position.lsn);
            let is_whole = self.add_all(&records, &mut offset, &mut answer)?;
            let through = answer.part.through;
            for flush in flushes.into_iter().filter(|flush| is_whole || flush.end <= through) {
                answer.bytes += ENTRY_BYTES;
                answer.part.through = answer.part.through.max(flush.end);
                answer.part.flushes.push(flush);
            }
            if !is_whole || answer.is_full() {
                // Not up to the end of this part: the next one may have more of it.
                return Ok(answer.part);
            }
        }
        let range_end = Lsn::from_raw(((last + 1) << RANGE_BITS) - 1);
        answer.part.through = range_end.min(asked.through);
        Ok(answer.part)
    }

    /// Adds records to an answer until it is full. `false`: there are more.
    fn add_all(
        &self,
        mut records: &[(Position, Place)],
        offset: &mut usize,
        answer: &mut Answer,
    ) -> Result<bool, ReadError> {
        let mut at_once = RECORDS_AT_ONCE_MIN;
        while !records.is_empty() {
            let (some, rest) = records.split_at(at_once.min(records.len()));
            (records, at_once) = (rest, RECORDS_AT_ONCE_MAX.min(2 * at_once));
            let mut found = self.find(some)?;
            for (position, place) in some {
                let missing = || ReadError::corrupt(VALUE, &format!("the record at {position} is not with its page"));
                let record = place
                    .record(|page| found.remove(&(*position, page)))
                    .ok_or_else(missing)?;
                if answer.is_full() || !answer.add(position.lsn, record, std::mem::take(offset)) {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    fn flushes(&self, range: Range, after: Lsn, through: Lsn) -> Result<Vec<LoggedFlush>, ReadError> {
        let versions = self
            .segment
            .visible(&Key::Flushes(range), self.path, Position::ZERO, through, self.blocks)?;
        let mut flushes = Vec::new();
        for version in versions {
            let end = version.position.lsn;
            if let Value::Header(header) = version.value
                && after < end
            {
                flushes.push(KeptHeader::decode(header, end).map_err(malformed)?.flush);
            }
        }
        Ok(flushes)
    }

    /// The records that end in this part, in order, with their places.
    fn records(&self, range: Range, asked: &LogAsked) -> Result<Vec<(Position, Place)>, ReadError> {
        let versions = self.segment.visible(
            &Key::Records(range),
            self.path,
            Position::ZERO,
            asked.through,
            self.blocks,
        )?;
        let mut records = Vec::new();
        for version in versions {
            let Position { epoch, lsn } = version.position;
            if let Value::Records(bytes) = version.value
                && asked.after < lsn
            {
                let places = decode(lsn, bytes).map_err(malformed)?;
                let wanted = places.into_iter().filter(|(end, _)| asked.after < *end);
                records.extend(wanted.map(|(end, place)| (Position::new(epoch, end), place)));
            }
        }
        Ok(records)
    }

    /// What the pages have of these records. Those of one page are looked up together.
    fn find(&self, records: &[(Position, Place)]) -> Result<BTreeMap<(Position, PageKey), Bytes>, ReadError> {
        let mut found = BTreeMap::new();
        let mut of_pages: BTreeMap<PageKey, Vec<Position>> = BTreeMap::new();
        for (position, place) in records {
            for page in place.pages() {
                of_pages.entry(page).or_default().push(*position);
            }
        }
        for (key, positions) in of_pages {
            let (Some(first), Some(last)) = (positions.iter().min(), positions.iter().max()) else {
                continue;
            };
            let versions = self
                .segment
                .visible(&Key::Page(key), self.path, before(*first), last.lsn, self.blocks)?;
            for version in versions {
                if let Value::Delta { record, .. } = version.value
                    && positions.binary_search(&version.position).is_ok()
                {
                    found.insert((version.position, key), record);
                }
            }
        }
        Ok(found)
    }
}

/// The last position before another one.
fn before(position: Position) -> Position {
    match position.lsn.raw().checked_sub(1) {
        Some(lsn) => Position::new(position.epoch, Lsn::from_raw(lsn)),
        None => Position::new(Epoch::from_raw(position.epoch.raw().saturating_sub(1)), Lsn::MAX),
    }
}

fn malformed(error: CodecError) -> ReadError {
    ReadError::corrupt(VALUE, &error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log_index::encode_all;

    #[test]
    fn records_out_of_order_are_named_as_they_are() {
        let place = |end: u64| (Lsn::from_raw(end), Place::Here(Bytes::from(end.to_string())));
        let places = [place(30), place(10), place(20)];
        let encoded: Vec<_> = encode_all(&places).collect();
        let [(last, bytes)] = &encoded[..] else {
            panic!("they end in one part of the log: {encoded:?}");
        };
        assert_eq!(*last, Lsn::from_raw(30));
        assert_eq!(decode(*last, bytes.clone()).expect("it reads back"), places);
    }
}

//! A backend's requests to the storage for one scan: which are in flight, and what their context contains.
//!
//! Invariants:
//! - Each submitted block is either awaited or in one answer, until its run is taken. Runs are taken in the order of submission.
//! - A reply counts as a whole or not at all, and only for blocks that are awaited under its number.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use units::{ForkKey, Lsn};
use wire_format::CodecError;
use wire_format::scan::{CONTEXT_BYTES_MAX, CONTEXT_PARTS_MAX, SCAN_PAGES_MAX, ScanCommand, ScanReply};

use crate::answer::Answer;
use crate::bloom::BloomFilter;
use crate::codec;
use crate::config::{MISSING_TILES_MAX, RUNS_IN_FLIGHT_MAX};
use crate::context::{Opening, Part};
use crate::evaluator::Evaluator;
use crate::groups::Shape;
use crate::program::Program;
use crate::snapshot::{Snapshot, TILES_COUNT, Transactions};
use crate::verdicts::TILE_IDS;

/// The blocks of one run.
pub const RUN_PAGES_MAX: u32 = SCAN_PAGES_MAX;

/// How often blocks of one run are requested again with further tiles. Inserts and deletes may each need a round.
const REPEATS_MAX: usize = 2;
/// The tiles that are sent along with one that is needed, since later blocks tend to have later transactions.
const TILES_AHEAD: u32 = 32;
/// The lookups in `pg_subtrans` that a scan may make at first, for a tile that no node has asked for, and for each submitted page.
/// With more, it would be cheaper to read the pages.
const LOOKUPS_AT_FIRST: usize = 2 * TILE_IDS as usize;
const LOOKUPS_AHEAD_MAX: usize = 4096;
const LOOKUPS_PER_PAGE: usize = 128;
/// Parts that a scan can do without leave the rest of the context to the tiles that it needs.
const OPTIONAL_BYTES_MAX: usize = CONTEXT_BYTES_MAX / 4 * 3;
/// A tile with its framing.
const TILE_BYTES_MAX: usize = units::PAGE_BYTES + 16;

/// The state of one scan. Its owner sends the commands and supplies the replies.
pub struct Pushdown<T> {
    fork: ForkKey,
    needed: Lsn,
    shape: Option<Shape>,
    snapshot: Snapshot,
    transactions: T,
    commands: Vec<ScanCommand>,
    next_number: u32,
    runs: VecDeque<Run>,
    /// Each tile of the context, with the number of the first request that has it.
    tiles: BTreeMap<u32, u32>,
    parts_count: usize,
    context_bytes: usize,
    lookups_left: usize,
}

struct Run {
    blocks: Range<u32>,
    /// The unanswered rest of each request, by its number.
    awaited: BTreeMap<u32, Range<u32>>,
    /// The answers by their first block.
    answers: BTreeMap<u32, Answer>,
    repeats_count: usize,
}

impl<T: Transactions> Pushdown<T> {
    /// Starts a scan of pages that have all WAL up to `needed`. The result is `None` if the program is too long.
    pub fn new(fork: ForkKey, needed: Lsn, program: &Program, snapshot: Snapshot, transactions: T) -> Option<Self> {
        let horizon = snapshot.horizon;
        let mut pushdown = Pushdown {
            fork,
            needed,
            shape: Evaluator::new(program).ok()?.shape().cloned(),
            snapshot,
            transactions,
            commands: Vec::new(),
            next_number: 0,
            runs: VecDeque::new(),
            tiles: BTreeMap::new(),
            parts_count: 0,
            context_bytes: 0,
            lookups_left: LOOKUPS_AT_FIRST,
        };
        pushdown.append(
            Opening {
                horizon,
                program: program.clone(),
            }
            .encode()?,
        );
        // Recent transactions are the likeliest on pages that are not all-visible.
        pushdown.add_tiles_after(horizon.end.wrapping_sub(TILES_AHEAD * TILE_IDS) / TILE_IDS);
        Some(pushdown)
    }

    /// Whether another run may be submitted.
    pub fn has_room(&self) -> bool {
        self.runs.len() < RUNS_IN_FLIGHT_MAX
    }

    /// Whether every run has been taken.
    pub fn is_idle(&self) -> bool {
        self.runs.is_empty()
    }

    /// Requests a run of up to [`RUN_PAGES_MAX`] blocks.
    pub fn submit(&mut self, blocks: Range<u32>) {
        assert!((1..=RUN_PAGES_MAX as usize).contains(&blocks.len()));
        self.lookups_left += LOOKUPS_PER_PAGE * blocks.len();
        self.runs.push_back(Run {
            blocks: blocks.clone(),
            awaited: BTreeMap::new(),
            answers: BTreeMap::new(),
            repeats_count: 0,
        });
        self.request(self.runs.len() - 1, blocks);
        self.check();
    }

    /// Applies a join's filter to later requests, if the context has room for it.
    pub fn set_bloom_filter(&mut self, index: usize, filter: &BloomFilter) {
        if self.fits(filter.bytes().len(), OPTIONAL_BYTES_MAX) {
            self.append(codec::encode(&Part::Filter {
                index: index as u32,
                words: filter.bytes().clone(),
            }));
        }
    }

    /// What has to be sent, in this order.
    pub fn take_commands(&mut self) -> Vec<ScanCommand> {
        std::mem::take(&mut self.commands)
    }

    /// Accepts a reply for the first blocks that its request still awaits. An error changes nothing.
    pub fn receive(&mut self, reply: ScanReply) -> Result<(), CodecError> {
        let awaits =
            |rest: &Range<u32>| rest.start == reply.first_block && (1..=rest.len()).contains(&(reply.count as usize));
        let index = self
            .runs
            .iter()
            .position(|run| run.awaited.get(&reply.number).is_some_and(awaits));
        let index = index.ok_or(CodecError::Malformed("range of blocks"))?;
        let blocks = reply.first_block..reply.first_block + reply.count;
        let (answer, missing_tiles) = match reply.answer {
            Some(bytes) => Answer::decode(bytes, blocks.clone(), self.shape.as_ref())?,
            None => (Answer::declined(blocks.clone()), Vec::new()),
        };
        let has_new_tiles = self.supply(&missing_tiles, reply.number);
        let run = &mut self.runs[index];
        if let Some(rest) = run.awaited.remove(&reply.number).filter(|rest| blocks.end < rest.end) {
            run.awaited.insert(reply.number, blocks.end..rest.end);
        }
        // A few pages are read faster than all are evaluated again.
        if has_new_tiles && run.repeats_count < REPEATS_MAX && blocks.len() <= 4 * answer.declined_count() {
            run.repeats_count += 1;
            self.request(index, blocks);
        } else {
            run.answers.insert(blocks.start, answer);
        }
        self.check();
        Ok(())
    }

    /// Declines all awaited blocks, because no reply will come.
    pub fn decline_awaited(&mut self) {
        for run in &mut self.runs {
            let awaited = std::mem::take(&mut run.awaited).into_values();
            run.answers
                .extend(awaited.map(|blocks| (blocks.start, Answer::declined(blocks))));
        }
        self.check();
    }

    /// The answer for the oldest run, once it is complete.
    pub fn take_answer(&mut self) -> Option<Answer> {
        self.runs.front().filter(|run| run.awaited.is_empty())?;
        self.runs.pop_front()?.answers.into_values().reduce(Answer::followed_by)
    }

    fn request(&mut self, run_index: usize, blocks: Range<u32>) {
        self.commands.push(ScanCommand::Scan {
            number: self.next_number,
            first: self.fork.page(blocks.start),
            count: blocks.end - blocks.start,
            needed: self.needed,
        });
        self.runs[run_index].awaited.insert(self.next_number, blocks);
        self.next_number += 1;
    }

    /// Adds the tiles that a request has lacked. Returns whether there were any, and the next request will have them all.
    fn supply(&mut self, missing_tiles: &[u32], request_number: u32) -> bool {
        for &number in missing_tiles.iter().take(MISSING_TILES_MAX) {
            self.add_tile(number, usize::MAX, CONTEXT_BYTES_MAX);
        }
        let Some(&last) = missing_tiles.last() else {
            return false;
        };
        self.add_tiles_after(last);
        missing_tiles
            .iter()
            .all(|number| self.tiles.get(number).is_some_and(|since| request_number < *since))
    }

    fn add_tiles_after(&mut self, number: u32) {
        for distance in 1..=TILES_AHEAD {
            self.add_tile(
                number.wrapping_add(distance) % TILES_COUNT,
                LOOKUPS_AHEAD_MAX,
                OPTIONAL_BYTES_MAX,
            );
        }
    }

    fn add_tile(&mut self, number: u32, lookups_max: usize, context_bytes_max: usize) {
        if self.tiles.contains_key(&number) || !self.snapshot.has_tile(number) {
            return;
        }
        let lookups_count = self.snapshot.lookups_count(number);
        if lookups_count <= lookups_max.min(self.lookups_left) && self.fits(TILE_BYTES_MAX, context_bytes_max) {
            self.lookups_left -= lookups_count;
            let verdicts = self.snapshot.tile(number, &self.transactions);
            self.append(codec::encode(&Part::Tile { number, verdicts }));
            self.tiles.insert(number, self.next_number);
        }
    }

    fn fits(&self, part_bytes: usize, context_bytes_max: usize) -> bool {
        self.parts_count < CONTEXT_PARTS_MAX && self.context_bytes + part_bytes <= context_bytes_max
    }

    fn append(&mut self, part: Bytes) {
        self.parts_count += 1;
        self.context_bytes += part.len();
        self.commands.push(ScanCommand::Append(part));
    }

    fn check(&self) {
        assert!(self.runs.len() <= RUNS_IN_FLIGHT_MAX);
        assert!(self.context_bytes <= CONTEXT_BYTES_MAX);
        for run in &self.runs {
            let answered = run
                .answers
                .iter()
                .map(|(first, answer)| *first..first + answer.pages.len() as u32);
            let mut pieces = Vec::from_iter(answered.chain(run.awaited.values().cloned()));
            pieces.sort_unstable_by_key(|piece| piece.start);
            let end = pieces.iter().try_fold(run.blocks.start, |next, piece| {
                (piece.start == next).then_some(piece.end)
            });
            assert_eq!(end, Some(run.blocks.end), "each block is accounted for exactly once");
        }
    }
}

#[cfg(test)]
mod tests;

//! A sparse layer: some of its blocks are still in an archive. The file has their places, and behind its footer says where each lies.
//!
//! Invariants:
//! - No block is read before it is known to be in the file. After a start none is: each is looked at again.
//! - No two claims have the same slice, so none is left when a piece is complete.
//! - The list of pieces is cut off the file only after all of them are durable. From then on it is a layer like any other.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use wire_format::layout;
use wire_format::versions::Origin;

use super::{BlockEntry, Layer, read_at};
use crate::error::ReadError;
use crate::lock::locked;

pub(super) const MAGIC: &[u8; 8] = b"BORSPAR1";
/// Bytes of a piece, about: a store gives so many in less time than it takes to begin its answer.
pub(super) const PIECE_BYTES: u64 = if cfg!(test) { 2000 } else { 1 << 20 };
/// A read fetches only the slices of a piece that it needs. A piece has up to eight, each of at least this length.
const SLICE_BYTES_MIN: u64 = PIECE_BYTES / Slices::BITS as u64;
/// No block begins with these bytes, and every place that was not written does.
const HOLE: [u8; 4] = [0; 4];
/// Bytes that are written before they are made durable: a sync of the journal does not wait for more.
const UNSYNCED_BYTES_MAX: u64 = 8 << 20;

/// Blocks that follow each other in the file and in an object, and are fetched together.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Piece {
    /// Where it begins in the file.
    pub(super) at: u64,
    pub(crate) bytes: u64,
    pub(super) first_block: u32,
    pub(super) blocks_count: u32,
    pub(crate) origin: Origin,
}

layout! { struct Piece { at, bytes, first_block, blocks_count, origin } }

impl Piece {
    /// Whether these are pieces of a layer that has so many blocks, which end at `end`.
    pub(super) fn are_sound(pieces: &[Piece], blocks_count: usize, end: u64) -> bool {
        let mut free = 0;
        pieces.iter().all(|piece| {
            let follows = free <= piece.at;
            free = piece.at.saturating_add(piece.bytes);
            let has_blocks = piece.first_block as usize + piece.blocks_count as usize <= blocks_count;
            follows && has_blocks && 0 < piece.bytes && free <= end
        })
    }

    /// The slices that have any of these bytes of the file.
    fn slices(&self, bytes: &Range<u64>) -> Slices {
        let (start, end) = (bytes.start.max(self.at), bytes.end.min(self.at + self.bytes));
        if end <= start {
            return 0;
        }
        let slice_bytes = self.bytes.div_ceil(Slices::BITS.into()).max(SLICE_BYTES_MIN);
        let [first, last] = [start, end - 1].map(|at| (at - self.at) / slice_bytes);
        (first..=last).fold(0, |slices, slice| slices | (1 << slice))
    }

    fn all_slices(&self) -> Slices {
        self.slices(&(0..u64::MAX))
    }
}

/// One bit for each slice of a piece.
type Slices = u8;

/// The lowest of these slices, and those that follow it without a gap.
fn first_run(slices: Slices) -> Slices {
    let lowest = slices.isolate_lowest_one();
    slices & !slices.wrapping_add(lowest)
}

#[derive(Clone, Copy, Default, Debug)]
struct State {
    /// Reads wait for these, and they are not claimed yet.
    awaited: Slices,
    claimed: Slices,
    present: Slices,
    /// All slices are present, and the piece no longer counts as unfetched.
    is_complete: bool,
}

/// Consecutive slices of a piece, which one thread fetches until [`Layer::note_here`] or [`Layer::give_back`].
pub(crate) struct Claim {
    number: usize,
    slices: Slices,
    is_awaited: bool,
    /// The blocks that cover them.
    pub(crate) blocks: Piece,
}

/// The pieces of a layer that came from an archive; none once all are here.
#[derive(Default)]
pub(super) struct Unfetched {
    /// Spares the readers of whole layers the lock.
    is_any: AtomicBool,
    pieces: Mutex<Pieces>,
}

#[derive(Default)]
struct Pieces {
    all: Vec<(Piece, State)>,
    /// The pieces that have awaited slices.
    awaited: VecDeque<usize>,
    /// Where the search for one that nobody waits for goes on: a piece that cannot be had keeps no other back.
    next: usize,
    absent_bytes: u64,
    unsynced_bytes: u64,
    failures: u64,
}

impl Unfetched {
    pub(super) fn new(pieces: Vec<Piece>) -> Unfetched {
        Unfetched {
            is_any: AtomicBool::new(!pieces.is_empty()),
            pieces: Mutex::new(Pieces {
                absent_bytes: pieces.iter().map(|piece| piece.bytes).sum(),
                all: pieces.into_iter().map(|piece| (piece, State::default())).collect(),
                ..Pieces::default()
            }),
        }
    }
}

impl Layer {
    /// Whether some of its blocks may still be in an archive.
    pub(crate) fn is_sparse(&self) -> bool {
        self.unfetched.is_any.load(Ordering::Acquire)
    }

    /// Bytes that are not known to be durably here.
    pub(crate) fn unfetched_bytes(&self) -> u64 {
        match self.is_sparse() {
            true => locked(&self.unfetched.pieces).absent_bytes.max(1),
            false => 0,
        }
    }

    /// How often a piece of it could not be had.
    pub(crate) fn fetch_failures(&self) -> u64 {
        locked(&self.unfetched.pieces).failures
    }

    /// An error unless these bytes of the file are there. Those that are not are fetched before all others.
    pub(super) fn require_fetched(&self, bytes: Range<u64>) -> Result<(), ReadError> {
        if !self.is_sparse() {
            return Ok(());
        }
        let Pieces { all, awaited, .. } = &mut *locked(&self.unfetched.pieces);
        let first = all.partition_point(|(piece, _)| piece.at + piece.bytes <= bytes.start);
        let mut required = Ok(());
        for (number, (piece, state)) in (first..).zip(&mut all[first..]) {
            if bytes.end <= piece.at {
                break;
            }
            let missing = piece.slices(&bytes) & !state.present;
            let unclaimed = missing & !state.claimed;
            if state.awaited == 0 && unclaimed != 0 {
                awaited.push_back(number);
            }
            state.awaited |= unclaimed;
            if missing != 0 {
                let archive = piece.origin.archive;
                required = Err(ReadError::NotFetched { archive });
            }
        }
        required
    }

    /// Claims slices that a read waits for.
    pub(crate) fn claim_awaited(&self) -> Option<Claim> {
        let mut claim = locked(&self.unfetched.pieces).claim_awaited()?;
        // If the index cannot be read, the check of the whole piece reports that.
        if let Ok(Some(blocks)) = self.covering_blocks(&claim.blocks, claim.slices) {
            claim.blocks = blocks;
        }
        Some(claim)
    }

    /// The blocks of a piece that overlap these consecutive slices; `None` if the piece does not match the index.
    fn covering_blocks(&self, piece: &Piece, slices: Slices) -> Result<Option<Piece>, ReadError> {
        let (mut covering, mut at) = (None::<Piece>, piece.at);
        for (number, block) in (piece.first_block..).zip(self.blocks_of_piece(piece)?) {
            let bytes = u64::from(block.bytes);
            if piece.slices(&(at..at + bytes)) & slices != 0 {
                let offset = piece.origin.offset.saturating_add(at - piece.at);
                let covering = covering.get_or_insert(Piece {
                    at,
                    bytes: 0,
                    first_block: number,
                    blocks_count: 0,
                    origin: Origin { offset, ..piece.origin },
                });
                covering.bytes += bytes;
                covering.blocks_count += 1;
            }
            at += bytes;
        }
        Ok(covering.filter(|_| at == piece.at + piece.bytes))
    }

    fn blocks_of_piece(&self, piece: &Piece) -> Result<Vec<BlockEntry>, ReadError> {
        let first = piece.first_block as usize;
        self.blocks.range(first..first + piece.blocks_count as usize)
    }

    /// Claims a whole piece that no read waits for.
    pub(crate) fn claim_absent(&self) -> Option<Claim> {
        let mut pieces = locked(&self.unfetched.pieces);
        let mut numbers = (pieces.next..pieces.all.len()).chain(0..pieces.next);
        let is_free = |state: State| !state.is_complete && state.awaited == 0 && state.claimed == 0;
        let number = numbers.find(|number| is_free(pieces.all[*number].1))?;
        pieces.next = number + 1;
        let slices = pieces.all[number].0.all_slices();
        Some(pieces.claim(number, slices))
    }

    /// Ends a claim whose blocks have not arrived.
    pub(crate) fn give_back(&self, claim: &Claim) {
        let pieces = &mut *locked(&self.unfetched.pieces);
        pieces.all[claim.number].1.claimed &= !claim.slices;
        pieces.failures += 1;
    }

    /// Whether these are the bytes of a piece. A checksum alone might also fit a hole.
    pub(crate) fn is_piece(&self, piece: &Piece, bytes: &[u8]) -> Result<bool, ReadError> {
        let mut rest = bytes;
        for block in self.blocks_of_piece(piece)? {
            match rest.split_at_checked(block.bytes as usize) {
                Some((packed, behind)) if !packed.starts_with(&HOLE) && self.verify(&block, packed).is_ok() => {
                    rest = behind
                }
                _ => return Ok(false),
            }
        }
        Ok(rest.is_empty() && bytes.len() as u64 == piece.bytes)
    }

    /// What the file has in a piece's place, unless that begins with a hole.
    pub(crate) fn read_piece(&self, piece: &Piece) -> Result<Option<Vec<u8>>, ReadError> {
        let read = |length: usize| {
            let mut bytes = vec![0; length];
            read_at(&*self.disk, &self.file_name, piece.at, &mut bytes).map(|()| bytes)
        };
        (read(HOLE.len())? != HOLE)
            .then(|| read(piece.bytes as usize))
            .transpose()
    }

    pub(crate) fn write_piece(&self, piece: &Piece, bytes: &[u8]) -> Result<(), ReadError> {
        let name = &self.file_name;
        let written = self.disk.write_at(name, piece.at, bytes);
        written.map_err(|error| ReadError::io(name, &error))
    }

    /// Ends a claim whose blocks are in the file, so that reads may use them.
    pub(crate) fn note_here(&self, claim: &Claim) -> Result<(), ReadError> {
        let (is_last, is_due) = {
            let pieces = &mut *locked(&self.unfetched.pieces);
            pieces.note_present(claim);
            pieces.unsynced_bytes += claim.blocks.bytes;
            let is_due = UNSYNCED_BYTES_MAX <= pieces.unsynced_bytes;
            pieces.unsynced_bytes %= UNSYNCED_BYTES_MAX;
            (pieces.absent_bytes == 0, is_due)
        };
        let (name, disk) = (&self.file_name, &self.disk);
        let synced = match (is_last, is_due) {
            (true, _) => (disk.sync(name))
                .and_then(|()| disk.truncate(name, self.file_bytes))
                .and_then(|()| disk.sync(name)),
            (false, true) => disk.sync(name),
            (false, false) => Ok(()),
        };
        let mut pieces = locked(&self.unfetched.pieces);
        match synced {
            Ok(()) if is_last && pieces.absent_bytes == 0 => {
                self.unfetched.is_any.store(false, Ordering::Release);
                *pieces = Pieces::default();
            }
            Ok(()) => {}
            Err(_) => pieces.forget(),
        }
        synced.map_err(|error| ReadError::io(name, &error))
    }
}

impl Pieces {
    fn claim_awaited(&mut self) -> Option<Claim> {
        let number = *self.awaited.front()?;
        let (piece, state) = self.all[number];
        let slices = match state.claimed == 0 && self.is_in_demand(number) {
            true => piece.all_slices(),
            false => first_run(state.awaited),
        };
        if state.awaited & !slices == 0 {
            self.awaited.pop_front();
        }
        Some(self.claim(number, slices))
    }

    /// Whether the rest of a piece is likely to be read soon: reads have returned to it, or continue from the piece before it.
    fn is_in_demand(&self, number: usize) -> bool {
        let (state, previous) = (self.all[number].1, self.all[..number].last());
        let is_sequential = state.awaited & 1 != 0 && previous.is_some_and(|(_, previous)| previous.is_complete);
        is_sequential || state.present != 0
    }

    fn claim(&mut self, number: usize, slices: Slices) -> Claim {
        let (piece, state) = &mut self.all[number];
        assert_eq!(state.claimed & slices, 0, "a slice has one claim");
        let is_awaited = state.awaited != 0;
        state.claimed |= slices;
        state.awaited &= !slices;
        Claim {
            number,
            slices,
            is_awaited,
            blocks: *piece,
        }
    }

    fn note_present(&mut self, claim: &Claim) {
        let (piece, state) = &mut self.all[claim.number];
        state.claimed &= !claim.slices;
        state.present |= claim.slices;
        // The last piece costs two syncs, for which no read waits: a background claim finds it in the file and completes it.
        let is_deferred = claim.is_awaited && self.absent_bytes == piece.bytes;
        if state.present == piece.all_slices() && !is_deferred {
            state.is_complete = true;
            self.absent_bytes -= piece.bytes;
        }
    }

    /// After a sync that failed nobody knows what the disk has.
    fn forget(&mut self) {
        for (piece, state) in &mut self.all {
            state.present = 0;
            if std::mem::take(&mut state.is_complete) {
                self.absent_bytes += piece.bytes;
            }
        }
        self.failures += 1;
    }
}

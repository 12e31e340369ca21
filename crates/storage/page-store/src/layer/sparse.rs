//! A sparse layer: some of its blocks are still in an archive. The file has their places, and behind its footer says where each lies.
//!
//! Invariants:
//! - No block is read before its piece is known to be in the file. After a start none is: each is looked at again.
//! - The list of pieces is cut off the file only after all of them are durable. From then on it is a layer like any other.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use wire_format::layout;
use wire_format::versions::Origin;

use super::{Layer, file_name, read_at};
use crate::error::ReadError;
use crate::lock::locked;

pub(super) const MAGIC: &[u8; 8] = b"BORSPAR1";
/// Bytes of a piece, about: a store gives so many in less time than it takes to begin its answer.
pub(super) const PIECE_BYTES: u64 = if cfg!(test) { 100 } else { 1 << 20 };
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
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Absent,
    /// A read waits for it.
    Awaited,
    /// Somebody fetches it.
    Taken,
    Here,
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
                all: pieces.into_iter().map(|piece| (piece, State::Absent)).collect(),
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
            if *state == State::Absent {
                *state = State::Awaited;
                awaited.push_back(number);
            }
            if *state != State::Here {
                let archive = piece.origin.archive;
                required = Err(ReadError::NotFetched { archive });
            }
        }
        required
    }

    /// A piece that a read waits for, and its number. It is the caller's until [`Layer::give_back`].
    pub(crate) fn take_awaited(&self) -> Option<(usize, Piece)> {
        let mut pieces = locked(&self.unfetched.pieces);
        let number = pieces.awaited.pop_front()?;
        Some(pieces.take(number))
    }

    /// The same, of one that nobody waits for.
    pub(crate) fn take_absent(&self) -> Option<(usize, Piece)> {
        let mut pieces = locked(&self.unfetched.pieces);
        let mut numbers = (pieces.next..pieces.all.len()).chain(0..pieces.next);
        let number = numbers.find(|number| pieces.all[*number].1 == State::Absent)?;
        pieces.next = number + 1;
        Some(pieces.take(number))
    }

    /// Nobody fetches the piece any more.
    pub(crate) fn give_back(&self, number: usize) {
        let pieces = &mut *locked(&self.unfetched.pieces);
        if let Some((_, state @ State::Taken)) = pieces.all.get_mut(number) {
            *state = State::Absent;
            pieces.failures += 1;
        }
    }

    /// Whether these are the bytes of a piece. No block begins with zeros, as an empty place does: its checksum alone might fit one.
    pub(crate) fn is_piece(&self, piece: &Piece, bytes: &[u8]) -> Result<bool, ReadError> {
        let first = piece.first_block as usize;
        let mut rest = bytes;
        for block in self.blocks.range(first..first + piece.blocks_count as usize)? {
            match rest.split_at_checked(block.bytes as usize) {
                Some((packed, behind)) if !packed.starts_with(&[0; 4]) && self.verify(&block, packed).is_ok() => {
                    rest = behind
                }
                _ => return Ok(false),
            }
        }
        Ok(rest.is_empty() && bytes.len() as u64 == piece.bytes)
    }

    /// What the file has in a piece's place.
    pub(crate) fn read_piece(&self, piece: &Piece) -> Result<Vec<u8>, ReadError> {
        let mut bytes = vec![0; piece.bytes as usize];
        read_at(&*self.disk, &file_name(self.number), piece.at, &mut bytes).map(|()| bytes)
    }

    pub(crate) fn write_piece(&self, piece: &Piece, bytes: &[u8]) -> Result<(), ReadError> {
        let name = file_name(self.number);
        let written = self.disk.write_at(&name, piece.at, bytes);
        written.map_err(|error| ReadError::io(&name, &error))
    }

    /// A piece that was taken is in the file: reads may have it.
    pub(crate) fn note_here(&self, number: usize) -> Result<(), ReadError> {
        let (is_last, is_due) = {
            let pieces = &mut *locked(&self.unfetched.pieces);
            let (piece, state) = &mut pieces.all[number];
            *state = State::Here;
            pieces.absent_bytes -= piece.bytes;
            pieces.unsynced_bytes += piece.bytes;
            let is_due = UNSYNCED_BYTES_MAX <= pieces.unsynced_bytes;
            pieces.unsynced_bytes %= UNSYNCED_BYTES_MAX;
            (pieces.absent_bytes == 0, is_due)
        };
        let (name, disk) = (file_name(self.number), &self.disk);
        let synced = match (is_last, is_due) {
            (true, _) => (disk.sync(&name))
                .and_then(|()| disk.truncate(&name, self.file_bytes))
                .and_then(|()| disk.sync(&name)),
            (false, true) => disk.sync(&name),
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
        synced.map_err(|error| ReadError::io(&name, &error))
    }
}

impl Pieces {
    fn take(&mut self, number: usize) -> (usize, Piece) {
        let (piece, state) = &mut self.all[number];
        *state = State::Taken;
        (number, *piece)
    }

    /// After a sync that failed nobody knows what the disk has.
    fn forget(&mut self) {
        for (piece, state) in self.all.iter_mut().filter(|(_, state)| *state == State::Here) {
            *state = State::Absent;
            self.absent_bytes += piece.bytes;
        }
        self.failures += 1;
    }
}

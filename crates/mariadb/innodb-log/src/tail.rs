//! From InnoDB's writes of whole blocks to the mini-transactions that are new in them.
//!
//! A write does not say where the log ends in its last block. Other threads may go on filling that block meanwhile, and behind what
//! they fill lies what the buffer held before: whole mini-transactions with right checksums. So the caller wipes from InnoDB's buffer
//! what was taken. InnoDB never reads it again, and what it writes of it once more is passed over.
//!
//! Invariants:
//! - No buffer holds a mini-transaction that was taken, but before the end of the log: whatever is whole behind that end is new.
//! - What is taken has no hole. A write that leaves one, or that cannot be read up to its last block, is an error.

use crate::file::{BLOCK_BYTES, LogFile};
use crate::record::MiniTransaction;

/// Log that must not be acknowledged: InnoDB does not write as this crate knows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TailError {
    /// A write was missed, or is none of whole blocks.
    #[error("a write of {bytes_count} bytes at offset {offset} does not go on with the log at LSN {end}")]
    Misplaced {
        /// Where in the file.
        offset: u64,
        /// How long.
        bytes_count: usize,
        /// The end of what was taken.
        end: u64,
    },
    /// What stands at this LSN is no mini-transaction, and not the end of the log.
    #[error("the log cannot be read at LSN {0}")]
    Unreadable(u64),
}

/// What a write brought.
#[derive(PartialEq, Eq, Debug)]
pub struct Taken<'a> {
    /// Where `log` begins.
    pub start: u64,
    /// Whole mini-transactions.
    pub log: &'a [u8],
    /// So many of the write's first bytes are to be wiped.
    pub spent_bytes: usize,
}

/// The end of the log.
#[derive(Debug)]
pub struct Tail {
    file: LogFile,
    /// Of what was taken.
    end: u64,
    /// What was written behind that: nothing of worth, but for a mini-transaction that goes on at the start of the ring.
    written: Vec<u8>,
    /// How much of it the last call gave out.
    given_bytes: usize,
}

impl Tail {
    /// Of a [fresh](LogFile::fresh) file whose log ends at `end`.
    pub fn of(file: LogFile, end: u64) -> Tail {
        Tail {
            file,
            end: end.max(file.first_lsn() + 1),
            written: Vec::new(),
            given_bytes: 0,
        }
    }

    /// The end of what was taken.
    pub fn end(&self) -> u64 {
        self.end
    }

    /// Takes a write into the ring. `copy` appends its bytes from the given one on.
    pub fn take(
        &mut self,
        offset: u64,
        bytes_count: usize,
        copy: impl FnOnce(usize, &mut Vec<u8>),
    ) -> Result<Taken<'_>, TailError> {
        self.written.drain(..std::mem::take(&mut self.given_bytes));
        let write_start = self.start_of(offset, bytes_count).ok_or(TailError::Misplaced {
            offset,
            bytes_count,
            end: self.end,
        })?;
        self.written.truncate(write_start.saturating_sub(self.end) as usize);
        copy(self.end.saturating_sub(write_start) as usize, &mut self.written);
        let (start, mut whole_bytes) = (self.end, 0);
        while let Some(next) = MiniTransaction::first_of(&self.written[whole_bytes..])
            && next.lap_byte() == self.file.lap_byte(start + (whole_bytes + next.records().len()) as u64)
        {
            whole_bytes += next.bytes_count();
        }
        let (end, rest) = (start + whole_bytes as u64, &self.written[whole_bytes..]);
        let goes_on = offset + bytes_count as u64 == self.file.file_bytes();
        // Only a single block is filled while it is written. Behind the log of a longer write InnoDB puts a zero.
        let may_be_filled = bytes_count == BLOCK_BYTES && write_start <= end;
        let is_end = rest.len() <= BLOCK_BYTES && rest.first().is_none_or(|first| *first == 0);
        if !(goes_on || may_be_filled || is_end) {
            return Err(TailError::Unreadable(end));
        }
        (self.end, self.given_bytes) = (end, whole_bytes);
        Ok(Taken {
            start,
            log: &self.written[..whole_bytes],
            spent_bytes: end.saturating_sub(write_start) as usize,
        })
    }

    /// A write begins with the last block of the one before it, or right behind that.
    fn start_of(&self, offset: u64, bytes_count: usize) -> Option<u64> {
        let within_file = offset.checked_add(bytes_count as u64)? <= self.file.file_bytes();
        let (block, first) = (BLOCK_BYTES as u64, self.file.first_lsn());
        let behind = first + (self.end + self.written.len() as u64 - first).next_multiple_of(block);
        // Bytes that were not taken come again, unless they are the ring's last.
        let is_wrap = self.file.offset_of(behind) == self.file.offset_of(first) && !self.written.is_empty();
        let starts = [Some(behind - block), (behind == self.end || is_wrap).then_some(behind)];
        let start = starts
            .into_iter()
            .flatten()
            .find(|lsn| self.file.offset_of(*lsn) == offset);
        start.filter(|_| within_file && bytes_count != 0 && bytes_count.is_multiple_of(BLOCK_BYTES))
    }
}

#[cfg(test)]
mod tests;

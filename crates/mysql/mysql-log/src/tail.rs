//! From the blocks that InnoDB writes to the mini-transactions that are new in them.
//!
//! InnoDB writes its last block again whenever that has grown, and half of its writes end inside a mini-transaction.
//!
//! Invariants:
//! - Each mini-transaction is returned once, in the order of the log, and only when all of its records have been decoded.
//! - Nothing is returned from behind a gap, or from behind a record that cannot be decoded.

use innodb_page::Malformed;

use crate::block::{BLOCK_BYTES, Block, lsn_after, payload_before};
use crate::input::{DecodeError, Input};
use crate::record::{Boundary, Entry, Records};

/// Log that must not be acknowledged.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TailError {
    /// A block is damaged.
    #[error("the log cannot be read after LSN {end}: {cause}")]
    Block {
        /// The end of the blocks so far.
        end: u64,
        /// What is wrong with the block.
        cause: Malformed,
    },
    /// A write was missed.
    #[error("the block at LSN {lsn} does not continue the log, which ends at LSN {end}")]
    Gap {
        /// The start of the block.
        lsn: u64,
        /// The end of the blocks so far.
        end: u64,
    },
    /// A record is not understood.
    #[error("the record at LSN {lsn} cannot be read: {cause}")]
    Record {
        /// The start of the record.
        lsn: u64,
        /// What is wrong with it.
        cause: DecodeError,
    },
}

/// Records that take effect together or not at all.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MiniTransaction<'a> {
    /// The LSN of its end, which InnoDB puts on the pages that it changes.
    pub end: u64,
    /// None of them fails to decode.
    pub records: Records<'a>,
}

/// The end of the log.
#[derive(Debug)]
pub struct Tail {
    /// The payload of the log before `buffer`.
    discarded_bytes: u64,
    buffer: Vec<u8>,
    /// The end of what was returned, in `buffer`.
    returned: usize,
    /// The end of the complete records, in `buffer`. A long mini-transaction is not decoded again after each write.
    decoded: usize,
}

impl Tail {
    /// For a log whose next mini-transaction begins at this LSN.
    pub fn at(lsn: u64) -> Tail {
        Tail {
            discarded_bytes: payload_before(lsn),
            buffer: Vec::new(),
            returned: 0,
            decoded: 0,
        }
    }

    /// The end of the blocks so far, which may lie inside a mini-transaction.
    pub fn end(&self) -> u64 {
        lsn_after(self.received_bytes())
    }

    /// Takes consecutive blocks up to the first that is not full. It skips what it already has.
    pub fn push(&mut self, blocks: &[[u8; BLOCK_BYTES]]) -> Result<(), TailError> {
        self.buffer.drain(..self.returned);
        self.discarded_bytes += self.returned as u64;
        (self.decoded, self.returned) = (self.decoded - self.returned, 0);
        for bytes in blocks {
            let end = self.end();
            let Some(block) = Block::decode(bytes).map_err(|cause| TailError::Block { end, cause })? else {
                break;
            };
            let known_bytes = self.received_bytes().checked_sub(payload_before(block.lsn));
            let known_bytes = known_bytes.ok_or(TailError::Gap { lsn: block.lsn, end })?;
            self.buffer
                .extend(block.payload.get(known_bytes as usize..).unwrap_or_default());
            if !block.is_full() {
                break;
            }
        }
        Ok(())
    }

    /// The next mini-transaction, if it is complete.
    pub fn pop(&mut self) -> Result<Option<MiniTransaction<'_>>, TailError> {
        loop {
            let mut input = Input(&self.buffer[self.decoded..]);
            let entry = Entry::decode(&mut input).and_then(|entry| entry.boundary(self.decoded == self.returned));
            let boundary = match entry {
                Ok(boundary) => boundary,
                Err(DecodeError::Incomplete) => return Ok(None),
                Err(cause) => {
                    return Err(TailError::Record {
                        lsn: self.lsn_at(self.decoded),
                        cause,
                    });
                }
            };
            self.decoded = self.buffer.len() - input.0.len();
            if boundary == Boundary::End {
                let start = std::mem::replace(&mut self.returned, self.decoded);
                let records = Records::of(&self.buffer[start..self.decoded]);
                return Ok(Some(MiniTransaction {
                    end: self.lsn_at(self.decoded),
                    records,
                }));
            }
        }
    }

    fn received_bytes(&self) -> u64 {
        self.discarded_bytes + self.buffer.len() as u64
    }

    fn lsn_at(&self, offset: usize) -> u64 {
        lsn_after(self.discarded_bytes + offset as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: u64 = 8192;
    /// Each writes one byte.
    const ALONE: [u8; 6] = [0x81, 5, 3, 0, 40, 7];
    const GROUPED: [u8; 6] = [0x01, 5, 3, 0, 40, 7];
    const GROUP_END: [u8; 1] = [31];

    fn blocks(payload: &[u8]) -> Vec<[u8; BLOCK_BYTES]> {
        let lsns = (START..).step_by(BLOCK_BYTES);
        Vec::from_iter(
            payload
                .chunks(496)
                .zip(lsns)
                .map(|(payload, lsn)| Block { lsn, payload }.encode()),
        )
    }

    /// The end of each complete mini-transaction, and the number of its records.
    fn drain(tail: &mut Tail) -> Result<Vec<(u64, usize)>, TailError> {
        std::iter::from_fn(|| {
            tail.pop()
                .map(|next| next.map(|next| (next.end, next.records.count())))
                .transpose()
        })
        .collect()
    }

    #[test]
    fn the_result_does_not_depend_on_where_the_writes_end() {
        // The second mini-transaction ends with the first block, so its end lies behind the header of the second.
        let filler = [&[0x9e, 5, 3, 0, 40, 1, 227][..], &[9; 483]].concat();
        let log = [&ALONE[..], &filler, &GROUPED.repeat(100), &GROUP_END, &ALONE].concat();
        let expected = [
            (START + 18, 1),
            (START + 524, 1),
            (START + 1141, 100),
            (START + 1147, 1),
        ];
        for step in [1, 7, 496, 2000] {
            let (mut tail, mut found) = (Tail::at(START + 12), Vec::new());
            for written in (0..log.len()).step_by(step) {
                let all = blocks(&log[..log.len().min(written + step)]);
                tail.push(&[&all[written / 496..], &[[0; BLOCK_BYTES]]].concat())
                    .unwrap();
                found.extend(drain(&mut tail).unwrap());
            }
            assert_eq!(found, expected, "writes of {step} bytes");
        }
    }

    #[test]
    fn a_missed_write_is_an_error() {
        let (log, mut tail) = (ALONE.repeat(200), Tail::at(START + 12));
        tail.push(&blocks(&log[..60])).unwrap();
        let gap = TailError::Gap {
            lsn: START + 512,
            end: START + 72,
        };
        assert_eq!(tail.push(&blocks(&log)[1..]), Err(gap));
    }

    #[test]
    fn nothing_is_returned_of_a_mini_transaction_with_an_unsupported_record() {
        let compressed_page = [51, 5, 3];
        let mut tail = Tail::at(START + 12);
        tail.push(&blocks(&[&GROUPED[..], &compressed_page, &GROUP_END, &ALONE].concat()))
            .unwrap();
        let error = TailError::Record {
            lsn: START + 18,
            cause: DecodeError::UnsupportedType(51),
        };
        assert_eq!([drain(&mut tail), drain(&mut tail)], [Err(error), Err(error)]);
    }
}

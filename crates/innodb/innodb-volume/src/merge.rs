//! Merges the records that the mini-transactions of one flush have for the same page.
//!
//! A storage node's work grows with the number of records, and a bulk load changes each page hundreds of times in a row. Nothing
//! reads the volume within a flush, so the versions in between are not needed.
//!
//! Invariant: the merged records make the same pages as the separate ones. Each part begins by naming its page, which resets the
//! offset from which InnoDB's records count.

use std::ops::Range;

use innodb_page::PageId;

use crate::record::Redo;

/// Merging makes no record longer than this, because a storage node can put a page image only between records.
const MERGED_BYTES_MAX: usize = 64 << 10;

/// What one mini-transaction does to one page.
struct Part {
    id: PageId,
    lsn: u64,
    initialises: bool,
    bytes: Range<usize>,
}

/// Collects redo until a flush ends or a file is truncated. It keeps its memory from one flush to the next.
#[derive(Default)]
pub struct Merger {
    parts: Vec<Part>,
    bytes: Vec<u8>,
    merged: Vec<u8>,
}

impl Merger {
    /// Adds redo in the order of the log.
    #[inline]
    pub fn push(
        &mut self,
        Redo {
            lsn,
            id,
            initialises,
            records,
        }: Redo<'_>,
    ) {
        let bytes = self.bytes.len()..self.bytes.len() + records.len();
        self.bytes.extend_from_slice(records);
        self.parts.push(Part {
            id,
            lsn,
            initialises,
            bytes,
        });
    }

    /// The bytes of InnoDB's records that it holds.
    pub fn bytes_count(&self) -> usize {
        self.bytes.len()
    }

    /// Passes on everything that it holds, in the order of the pages.
    pub fn drain(&mut self, mut emit: impl FnMut(Redo<'_>)) {
        self.parts.sort_by_key(|part| part.id);
        let mut parts = self.parts.drain(..).peekable();
        let mut initialises = false;
        while let Some(Part {
            id,
            lsn,
            initialises: is_initial,
            bytes,
        }) = parts.next()
        {
            initialises |= is_initial;
            self.merged.extend_from_slice(&self.bytes[bytes]);
            // A storage node skips a page's older versions only if a record begins with the initialization.
            let continues = parts.peek().is_some_and(|next| {
                next.id == id && self.merged.len() + next.bytes.len() <= MERGED_BYTES_MAX && !next.initialises
            });
            if !continues {
                let records = &self.merged;
                let initialises = std::mem::take(&mut initialises);
                emit(Redo {
                    lsn,
                    id,
                    initialises,
                    records,
                });
                self.merged.clear();
            }
        }
        self.bytes.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The page, LSN and length of each merged record. The LSN of a part is its index.
    fn merge(parts: &[&[u8]]) -> Vec<(u32, u64, usize)> {
        let (mut merger, mut merged) = (Merger::default(), Vec::new());
        for (part, lsn) in parts.iter().zip(0..) {
            let (space, block) = (part[1].into(), part[2].into());
            merger.push(Redo {
                lsn,
                id: PageId { space, block },
                initialises: part[0] == 0x12,
                records: part,
            });
        }
        merger.drain(|redo| {
            assert_eq!(redo.initialises, redo.records[0] == 0x12);
            merged.push((redo.id.block, redo.lsn, redo.records.len()));
        });
        assert_eq!(merger.bytes_count(), 0);
        merged
    }

    #[test]
    fn a_page_gets_another_record_only_at_an_initialization_or_at_the_size_limit() {
        let write = |block: u8| [0x37, 5, block, 40, 1, 2, 3, 4];
        assert_eq!(
            merge(&[&write(7), &write(3), &write(7), &[0x12, 5, 3], &write(3)]),
            [(3, 1, 8), (3, 4, 11), (7, 2, 16)]
        );
        assert_eq!(
            merge(&vec![&write(7)[..]; 8193]),
            [(7, 8191, MERGED_BYTES_MAX), (7, 8192, 8)]
        );
    }
}

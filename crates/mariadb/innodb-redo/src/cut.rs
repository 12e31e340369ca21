//! From a mini-transaction to one record for each page that it changes.
//!
//! Invariant: no record is made that redo could not read. Whether it fits its page, only the storage finds out.

use std::ops::Range;

use innodb_log::{Body, FileChange, Malformed, Operation, PageId, Records};
use innodb_volume::Redo;

use crate::change::Change;

/// A record that names its page, with those behind it that do not.
struct Run {
    id: PageId,
    first: Operation,
    bytes: Range<usize>,
}

/// Keeps its memory from one mini-transaction to the next.
#[derive(Default)]
pub struct Cutter {
    runs: Vec<Run>,
    joined: Vec<u8>,
}

impl Cutter {
    /// Reads the records of a mini-transaction, and tells `file` of those that are about files.
    pub fn read<'a>(&mut self, records: &'a [u8], mut file: impl FnMut(u32, FileChange<'a>)) -> Result<(), Malformed> {
        self.runs.clear();
        let mut end = 0;
        for record in Records::of(records) {
            let record = record?;
            let start = end;
            end += record.bytes.len();
            match record.body {
                Body::File(space, change) => file(space, change),
                Body::Page {
                    id,
                    is_named,
                    operation,
                    payload,
                } => match (Change::decode(operation, payload)?, self.runs.last_mut()) {
                    // It names a size, not a page. The pages go when the file is cut.
                    (Change::Trim, _) if is_named => {}
                    (_, Some(run)) if !is_named && run.bytes.end == start => run.bytes.end = end,
                    _ if !is_named => return Err(Malformed("a record for no page")),
                    _ => self.runs.push(Run {
                        id,
                        first: operation,
                        bytes: start..end,
                    }),
                },
            }
        }
        self.runs.sort_unstable_by_key(|run| (run.id, run.bytes.start));
        Ok(())
    }

    /// Gives `page` the volume's records for the `records` that were read last, which end at `lsn`.
    pub fn cut<E>(
        &mut self,
        records: &[u8],
        lsn: u64,
        mut page: impl FnMut(Redo<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        for runs in self.runs.chunk_by(|one, next| one.id == next.id) {
            let is_new_life = |run: &Run| matches!(run.first, Operation::Free | Operation::Initialise);
            let runs = &runs[runs.iter().rposition(is_new_life).unwrap_or(0)..];
            let (id, records) = match runs {
                // InnoDB does not write a page that it has freed: its last version stays, as in a file.
                [first, ..] if first.first == Operation::Free => continue,
                [only] => (only.id, &records[only.bytes.clone()]),
                _ => {
                    self.joined.clear();
                    runs.iter()
                        .for_each(|run| self.joined.extend(&records[run.bytes.clone()]));
                    (runs[0].id, &self.joined[..])
                }
            };
            let initialises = runs[0].first == Operation::Initialise;
            page(Redo {
                lsn,
                id,
                initialises,
                records,
            })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cut(runs: &[&[u8]]) -> Result<Vec<(u32, Vec<u8>)>, Malformed> {
        let (log, mut cutter, mut made) = (runs.concat(), Cutter::default(), Vec::new());
        cutter.read(&log, |_, _| ())?;
        cutter.cut(&log, 20_000, |redo| {
            made.push((redo.id.block, redo.records.to_vec()));
            Ok(())
        })?;
        Ok(made)
    }

    #[test]
    fn each_page_gets_its_records_in_their_order_from_its_last_beginning_on() {
        let write = |block: u8, byte: u8| [0x34, 5, block, 40, byte, 0xb2, 1, byte];
        let (free, initialise) = (|block: u8| [0x02, 5, block], |block: u8| [0x12, 5, block]);
        let log: [&[u8]; 9] = [
            &write(7, 1),
            &write(3, 2),
            &write(8, 3),
            &write(9, 4),
            &write(7, 5),
            &free(8),
            &free(9),
            &initialise(9),
            &[0x23, 5, 64, 10],
        ];
        let expected = vec![
            (3, write(3, 2).to_vec()),
            (7, [write(7, 1), write(7, 5)].concat()),
            (9, initialise(9).to_vec()),
        ];
        assert_eq!(cut(&log), Ok(expected));
    }

    #[test]
    fn an_operation_that_redo_does_not_know_is_never_passed_on() {
        assert!(cut(&[&[0x23, 5, 3, 11]]).is_err());
    }
}

//! A mini-transaction: records that count all or not at all, then a byte that tells the lap of the file, and a checksum.

use innodb_page::{Malformed, PageId};

use crate::number;

/// The lap's byte, and CRC-32C of the records.
pub(crate) const TRAILER_BYTES: usize = 5;
/// In a record's first byte: it is for the page of the record before it; where there is none, it is about a file.
const SAME_PAGE: u8 = 0x80;
/// A length in the first byte goes up to here, and a longer one counts from here.
const SHORT_BYTES_MAX: usize = 15;

/// What a record does to a page.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Operation {
    /// Its content means nothing any more.
    Free,
    /// It begins anew.
    Initialise,
    /// The payload's first byte says what.
    Extended,
    /// Bytes are written,
    Write,
    /// repeated,
    Fill,
    /// or copied within the page.
    Move,
    /// Nothing.
    Option,
}

/// What is about to happen to a tablespace's file. Paths are as InnoDB names them: `./shop/t.ibd`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileChange<'a> {
    /// It is made under this path.
    Create(&'a [u8]),
    /// It is removed.
    Delete,
    /// It gets this path.
    Rename(&'a [u8]),
    /// Nothing: a note for recovery, or a checkpoint.
    Nothing,
}

/// What a record is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Body<'a> {
    /// A page.
    Page {
        /// Which.
        id: PageId,
        /// The record names it, and offsets count from the page's start again.
        is_named: bool,
        /// What happens to it.
        operation: Operation,
        /// The operation's arguments.
        payload: &'a [u8],
    },
    /// The file of the tablespace with this number.
    File(u32, FileChange<'a>),
}

/// One record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Record<'a> {
    /// All of it.
    pub bytes: &'a [u8],
    /// What it says.
    pub body: Body<'a>,
}

/// A record, and what follows its length.
#[inline]
fn split_record(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (first, mut rest) = bytes.split_first()?;
    let whole = match usize::from(first & 0x0f) {
        0 => 1 + SHORT_BYTES_MAX + number::take(&mut rest)? as usize,
        length => 1 + length,
    };
    let record = bytes.get(..whole)?;
    Some((record, record.get(bytes.len() - rest.len()..)?))
}

/// Appends a record whose first byte has these high bits.
pub(crate) fn put_record(first: u8, payload: &[u8], out: &mut Vec<u8>) {
    match payload.len().checked_sub(SHORT_BYTES_MAX).filter(|beyond| *beyond != 0) {
        None => out.push(first | payload.len() as u8),
        Some(beyond) => {
            out.push(first);
            // The length counts its own bytes, which are one or two here.
            number::put((beyond + 1 + usize::from(0x80 <= beyond + 1)) as u32, out);
        }
    }
    out.extend_from_slice(payload);
}

/// Records that follow each other. Ends after an error.
pub struct Records<'a> {
    rest: &'a [u8],
    page: Option<PageId>,
}

impl<'a> Records<'a> {
    /// Those in `bytes`, which have no trailer.
    pub fn of(bytes: &'a [u8]) -> Records<'a> {
        Records {
            rest: bytes,
            page: None,
        }
    }

    #[inline]
    fn take(&mut self) -> Result<Record<'a>, Malformed> {
        let (bytes, mut payload) = split_record(self.rest).ok_or(Malformed("a record is cut short"))?;
        self.rest = &self.rest[bytes.len()..];
        let (is_named, kind) = (bytes[0] & SAME_PAGE == 0, bytes[0] >> 4 & 7);
        let id = match (is_named, self.page) {
            (false, Some(id)) => id,
            (true, _) => take_page(&mut payload)?,
            (false, None) => {
                let body = file_change(kind, payload)?;
                return Ok(Record { bytes, body });
            }
        };
        self.page = Some(id);
        let operation = match kind {
            0 if is_named => Operation::Free,
            1 if is_named => Operation::Initialise,
            2 => Operation::Extended,
            3 => Operation::Write,
            4 => Operation::Fill,
            5 => Operation::Move,
            7 => Operation::Option,
            _ => return Err(Malformed("a type of record that does not exist")),
        };
        let body = Body::Page {
            id,
            is_named,
            operation,
            payload,
        };
        Ok(Record { bytes, body })
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<Record<'a>, Malformed>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        (!self.rest.is_empty()).then(|| self.take().inspect_err(|_| self.rest = &[]))
    }
}

#[inline]
fn take_page(bytes: &mut &[u8]) -> Result<PageId, Malformed> {
    let numbers = number::take(bytes).zip(number::take(bytes));
    let (space, block) = numbers.ok_or(Malformed("a record names no page"))?;
    Ok(PageId { space, block })
}

fn file_change(kind: u8, mut payload: &[u8]) -> Result<Body<'_>, Malformed> {
    let space = take_page(&mut payload)?.space;
    let change = match kind {
        0 => FileChange::Create(payload),
        1 => FileChange::Delete,
        2 => {
            let between = payload.iter().position(|byte| *byte == 0);
            FileChange::Rename(&payload[between.ok_or(Malformed("a rename with one name"))? + 1..])
        }
        3 | 7 => FileChange::Nothing,
        _ => return Err(Malformed("a type of record that does not exist")),
    };
    Ok(Body::File(space, change))
}

/// A mini-transaction that is whole.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MiniTransaction<'a> {
    bytes: &'a [u8],
}

impl<'a> MiniTransaction<'a> {
    /// The one that `bytes` begin with, if they begin with a whole one whose checksum is right.
    pub fn first_of(bytes: &'a [u8]) -> Option<MiniTransaction<'a>> {
        let bytes = bytes.get(..MiniTransaction::length_of_first(bytes)?)?;
        let (records, trailer) = bytes.split_at(bytes.len() - TRAILER_BYTES);
        (trailer[1..] == crc32c::crc32c(records).to_be_bytes()).then_some(MiniTransaction { bytes })
    }

    /// The length of the one that `bytes` begin with, for log that is already verified. The checksum is not read.
    #[inline]
    pub fn length_of_first(bytes: &[u8]) -> Option<usize> {
        let mut end = 0;
        // No record begins with 0 or 1.
        while 1 < *bytes.get(end)? {
            end += split_record(&bytes[end..])?.0.len();
        }
        (end != 0).then_some(end + TRAILER_BYTES)
    }

    /// Appends the trailer to the records from `start` on.
    pub fn seal(log: &mut Vec<u8>, start: usize, lap_byte: u8) {
        let checksum = crc32c::crc32c(&log[start..]);
        log.push(lap_byte);
        log.extend_from_slice(&checksum.to_be_bytes());
    }

    /// By how much it advances the LSN.
    pub fn bytes_count(&self) -> usize {
        self.bytes.len()
    }

    /// Its records, for [`Records::of`].
    pub fn records(&self) -> &'a [u8] {
        &self.bytes[..self.bytes.len() - TRAILER_BYTES]
    }

    pub(crate) fn lap_byte(&self) -> u8 {
        self.bytes[self.records().len()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bodies(bytes: &[u8]) -> Result<Vec<Body<'_>>, Malformed> {
        Records::of(bytes).map(|record| Ok(record?.body)).collect()
    }

    #[test]
    fn the_same_bit_means_a_file_before_any_page_and_the_last_page_after_one() {
        let long = [&[0x30, 7, 5, 3][..], &[9; 19]].concat();
        let log = [b"\xa5\x05\x00a\x00b", &long[..], &[0xb2, 4, 1]].concat();
        let write = |is_named, payload| Body::Page {
            id: PageId { space: 5, block: 3 },
            is_named,
            operation: Operation::Write,
            payload,
        };
        let expected = vec![
            Body::File(5, FileChange::Rename(b"b")),
            write(true, &[9; 19]),
            write(false, &[4, 1]),
        ];
        assert_eq!(bodies(&log), Ok(expected));
    }

    #[test]
    fn a_record_of_any_length_reads_back() {
        for length in 1..600 {
            let (mut log, payload) = (Vec::new(), vec![7; length]);
            put_record(0xb0, &payload, &mut log);
            assert_eq!(split_record(&log), Some((&log[..], &payload[..])));
        }
    }

    #[test]
    fn what_is_no_record_is_an_error() {
        for log in [
            &[0x62, 5, 3][..],
            &[0xc2, 5, 0],
            &[0x35, 5, 3],
            &[0x31, 5],
            &[0x12, 5, 3, 0x91, 0],
        ] {
            assert!(bodies(log).is_err(), "{log:x?}");
        }
    }

    #[test]
    fn a_mini_transaction_is_whole_and_unchanged_or_none() {
        let mut log = vec![0x34, 5, 3, 40, 7];
        MiniTransaction::seal(&mut log, 0, 1);
        assert_eq!(
            MiniTransaction::first_of(&log).map(|one| one.records()),
            Some(&log[..5])
        );
        for at in (0..log.len()).filter(|at| *at != 5) {
            assert_eq!(MiniTransaction::first_of(&log[..at]), None);
            let mut changed = log.clone();
            changed[at] ^= 1;
            assert_eq!(MiniTransaction::first_of(&changed), None);
        }
        assert_eq!(MiniTransaction::first_of(&[0; 16]), None, "the CRC of nothing is 0");
    }
}

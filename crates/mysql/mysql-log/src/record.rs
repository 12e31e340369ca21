//! The records of a mini-transaction.

use innodb_page::PageId;

use crate::change::Change;
use crate::input::{DecodeError, Decoded, Input};
use crate::record_type::RecordType;

/// In a record's first byte: the record is a mini-transaction of its own.
const IS_ALONE: u8 = 0x80;
/// This byte ends a mini-transaction of several records.
const GROUP_END: u8 = 31;
/// InnoDB fills its log with this byte in order to leave a file.
const FILLER: u8 = 32;

const CORRUPT_INDEXES: u8 = 1;
const AUTO_INCREMENT: u8 = 2;
/// A tablespace's number and an index's ID.
const INDEX_ID_BYTES: usize = 12;

/// One record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Record<'a> {
    /// Its type.
    pub record_type: RecordType,
    /// What it says.
    pub body: Body<'a>,
    /// All of it.
    pub bytes: &'a [u8],
}

impl Record<'_> {
    /// Its bytes as a mini-transaction of its own.
    pub fn alone(&self) -> Vec<u8> {
        [&[self.bytes[0] | IS_ALONE], &self.bytes[1..]].concat()
    }
}

/// What a record is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Body<'a> {
    /// A page.
    Page(PageId, Change<'a>),
    /// The tablespace with this number.
    File(u32, FileChange<'a>),
    /// A table.
    Table {
        /// Its ID in InnoDB.
        id: u64,
        /// Metadata of a higher version replaces that of a lower one.
        version: u64,
        /// What has changed.
        metadata: TableMetadata<'a>,
    },
}

/// What happens to a tablespace. Paths are as InnoDB names them, such as `./shop/t.ibd`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileChange<'a> {
    /// It has been created.
    Create {
        /// The flags of its first page, which include the page size.
        flags: u32,
        /// Its file.
        path: &'a [u8],
    },
    /// It gets this path.
    Rename(&'a [u8]),
    /// It is removed.
    Delete,
    /// It grows to so many bytes.
    Extend(u64),
    /// The pages of the index with this ID were written without redo.
    IndexBuilt(u64),
}

/// What InnoDB keeps only in the log until its next checkpoint.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TableMetadata<'a> {
    /// The highest value that was used.
    AutoIncrement(u64),
    /// Each is a tablespace's number in four bytes and an index's ID in eight.
    CorruptIndexes(&'a [[u8; INDEX_ID_BYTES]]),
}

/// The records in some bytes. An error ends them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Records<'a>(Input<'a>);

impl<'a> Records<'a> {
    /// The bytes begin with a record.
    pub fn of(bytes: &'a [u8]) -> Records<'a> {
        Records(Input(bytes))
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<Record<'a>, DecodeError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        while !self.0.0.is_empty() {
            match Entry::decode(&mut self.0) {
                Ok(Entry::GroupEnd | Entry::Filler) => {}
                Ok(Entry::Alone(record) | Entry::Grouped(record)) => return Some(Ok(record)),
                Err(error) => {
                    self.0 = Input(&[]);
                    return Some(Err(error));
                }
            }
        }
        None
    }
}

/// What the stream of records consists of.
pub(crate) enum Entry<'a> {
    Alone(Record<'a>),
    Grouped(Record<'a>),
    GroupEnd,
    Filler,
}

/// Whether a mini-transaction ends with an entry.
#[derive(PartialEq, Eq)]
pub(crate) enum Boundary {
    Inside,
    End,
}

impl<'a> Entry<'a> {
    #[inline]
    pub(crate) fn decode(input: &mut Input<'a>) -> Decoded<Entry<'a>> {
        let (whole, first) = (input.0, input.u8()?);
        if first & !IS_ALONE == FILLER {
            return Ok(Entry::Filler);
        }
        if first == GROUP_END {
            return Ok(Entry::GroupEnd);
        }
        let record_type = RecordType::decode(first & !IS_ALONE)?;
        let record = Record {
            record_type,
            body: Body::decode(record_type, input)?,
            bytes: &whole[..whole.len() - input.0.len()],
        };
        Ok(if first & IS_ALONE == 0 {
            Entry::Grouped(record)
        } else {
            Entry::Alone(record)
        })
    }

    pub(crate) fn boundary(&self, is_first: bool) -> Decoded<Boundary> {
        match (self, is_first) {
            (Entry::Grouped(_), _) | (Entry::Filler, false) => Ok(Boundary::Inside),
            // A group of fillers has no record before its end.
            (Entry::Alone(_) | Entry::Filler, true) | (Entry::GroupEnd, _) => Ok(Boundary::End),
            _ => Err(DecodeError::Malformed("a mini-transaction does not end as it began")),
        }
    }
}

impl<'a> Body<'a> {
    #[inline]
    fn decode(record_type: RecordType, input: &mut Input<'a>) -> Decoded<Body<'a>> {
        if record_type == RecordType::TableMetadata {
            return Ok(Body::Table {
                id: input.counter()?,
                version: input.counter()?,
                metadata: TableMetadata::decode(input)?,
            });
        }
        let id = PageId {
            space: input.number()?,
            block: input.number()?,
        };
        let change = match record_type {
            RecordType::CreateFile => FileChange::Create {
                flags: u32::from_be_bytes(input.array()?),
                path: path(input)?,
            },
            RecordType::RenameFile => FileChange::Rename(path(input).and_then(|_old| path(input))?),
            RecordType::DeleteFile => path(input).map(|_| FileChange::Delete)?,
            RecordType::ExtendFile => {
                let (before, added) = (u64::from_be_bytes(input.array()?), u64::from_be_bytes(input.array()?));
                let length = before.checked_add(added);
                FileChange::Extend(length.ok_or(DecodeError::Malformed("a file has an impossible length"))?)
            }
            RecordType::IndexBuilt => FileChange::IndexBuilt(u64::from_be_bytes(input.array()?)),
            _ => return Ok(Body::Page(id, Change::decode(record_type, input)?)),
        };
        Ok(Body::File(id.space, change))
    }
}

impl<'a> TableMetadata<'a> {
    fn decode(input: &mut Input<'a>) -> Decoded<TableMetadata<'a>> {
        match input.u8()? {
            AUTO_INCREMENT => input.counter().map(TableMetadata::AutoIncrement),
            CORRUPT_INDEXES => {
                let count = usize::from(input.u8()?);
                Ok(TableMetadata::CorruptIndexes(
                    input.bytes(count * INDEX_ID_BYTES)?.as_chunks().0,
                ))
            }
            _ => Err(DecodeError::Malformed("a table has an unknown kind of metadata")),
        }
    }
}

fn path<'a>(input: &mut Input<'a>) -> Decoded<&'a [u8]> {
    let path = input.string()?.strip_suffix(&[0]);
    path.ok_or(DecodeError::Malformed("a path does not end with a zero byte"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// No statement makes a stock server mark an index as corrupt, so the oracle does not see this.
    #[test]
    fn corrupt_indexes_are_decoded_up_to_the_next_record() {
        let log = [
            &[62, 9, 1, CORRUPT_INDEXES, 2][..],
            &[7; 24],
            &[62, 9, 1, AUTO_INCREMENT, 0x81, 0, GROUP_END],
        ]
        .concat();
        let bodies = Result::from_iter(Records::of(&log).map(|record| record.map(|record| record.body)));
        let metadata = [
            TableMetadata::CorruptIndexes(&[[7; 12]; 2]),
            TableMetadata::AutoIncrement(256),
        ];
        assert_eq!(
            bodies,
            Ok(metadata
                .map(|metadata| Body::Table {
                    id: 9,
                    version: 1,
                    metadata
                })
                .to_vec())
        );
    }
}

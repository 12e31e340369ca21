//! The records of tables: `access/heapam_xlog.h`.

use super::{Data, Numbers, TooShort, take, take_u16};
use crate::record::DecodedRecord;
use crate::resource_manager::{HEAP, HEAP2};

#[derive(Clone, Copy, Debug)]
pub enum HeapRecord<'a> {
    Insert(Insert),
    Delete(Delete),
    Update(Update),
    /// A speculative insertion stays.
    Confirm {
        number: u16,
    },
    Lock(Lock),
    /// Block 0's data overwrites a row.
    Inplace {
        number: u16,
    },
    /// See [`Pruning`](crate::version::Pruning).
    Prune,
    /// The visibility map, block 0, gets these bits for block 1.
    Visible {
        bits: u8,
    },
    MultiInsert(MultiInsert<'a>),
    /// It changes no page, or is of a later version.
    Other,
}

/// A new row, which is block 0's data.
#[derive(Clone, Copy, Debug)]
pub struct Insert {
    pub number: u16,
    pub clears_all_visible: bool,
}

/// A row ends. A speculative insertion that is taken back never was.
#[derive(Clone, Copy, Debug)]
pub struct Delete {
    pub xmax: u32,
    pub number: u16,
    pub xmax_bits: u8,
    pub clears_all_visible: bool,
    pub was_speculative: bool,
    pub moves_partition: bool,
}

/// A row's new version, on block 0. The old one is on block 1, or on the same page.
#[derive(Clone, Copy, Debug)]
pub struct Update {
    pub is_hot: bool,
    pub old_xmax: u32,
    pub old_number: u16,
    pub old_xmax_bits: u8,
    pub clears_old_all_visible: bool,
    pub clears_new_all_visible: bool,
    pub shares_prefix: bool,
    pub shares_suffix: bool,
    pub new_xmax: u32,
    pub new_number: u16,
}

/// A row is locked, or a later version of one that is.
#[derive(Clone, Copy, Debug)]
pub struct Lock {
    pub is_later_version: bool,
    pub xmax: u32,
    pub number: u16,
    pub xmax_bits: u8,
    pub clears_all_frozen: bool,
}

/// New rows, which are block 0's data. On a new page they have no `numbers`.
#[derive(Clone, Copy, Debug)]
pub struct MultiInsert<'a> {
    pub clears_all_visible: bool,
    pub sets_all_frozen: bool,
    pub count: u16,
    pub numbers: Numbers<'a>,
}

impl<'a> HeapRecord<'a> {
    #[inline(always)]
    pub fn decode(record: &DecodedRecord<'a>) -> Result<Self, TooShort> {
        let (data, operation) = (Data(record.data), record.operation() & 0x70);
        Ok(match (record.header.resource_manager, operation) {
            (HEAP, 0x00) => Self::Insert(Insert {
                number: data.u16(0)?,
                clears_all_visible: data.bit(2, 0)?,
            }),
            (HEAP, 0x10) => Self::Delete(Delete {
                xmax: data.u32(0)?,
                number: data.u16(4)?,
                xmax_bits: data.u8(6)?,
                clears_all_visible: data.bit(7, 0)?,
                was_speculative: data.bit(7, 3)?,
                moves_partition: data.bit(7, 4)?,
            }),
            (HEAP, 0x20 | 0x40) => Self::Update(Update {
                is_hot: operation == 0x40,
                old_xmax: data.u32(0)?,
                old_number: data.u16(4)?,
                old_xmax_bits: data.u8(6)?,
                clears_old_all_visible: data.bit(7, 0)?,
                clears_new_all_visible: data.bit(7, 1)?,
                shares_prefix: data.bit(7, 5)?,
                shares_suffix: data.bit(7, 6)?,
                new_xmax: data.u32(8)?,
                new_number: data.u16(12)?,
            }),
            (HEAP, 0x50) => Self::Confirm { number: data.u16(0)? },
            (HEAP | HEAP2, 0x60) => Self::Lock(Lock {
                is_later_version: record.header.resource_manager == HEAP2,
                xmax: data.u32(0)?,
                number: data.u16(4)?,
                xmax_bits: data.u8(6)?,
                clears_all_frozen: data.bit(7, 0)?,
            }),
            (HEAP, 0x70) => Self::Inplace { number: data.u16(0)? },
            (HEAP2, 0x10..=0x30) => Self::Prune,
            (HEAP2, 0x40) => Self::Visible { bits: data.u8(4)? },
            (HEAP2, 0x50) => Self::MultiInsert(MultiInsert {
                clears_all_visible: data.bit(0, 0)?,
                sets_all_frozen: data.bit(0, 5)?,
                count: data.u16(2)?,
                numbers: Numbers::all(data.rest(4)?),
            }),
            _ => Self::Other,
        })
    }
}

/// A row as a record brings it: `xl_heap_header`, and what follows the header's fixed part.
#[derive(Clone, Copy, Debug)]
pub struct NewRow<'a> {
    pub infomask2: u16,
    pub infomask: u16,
    pub header_bytes: u8,
    pub data: &'a [u8],
}

impl<'a> NewRow<'a> {
    const FIXED_BYTES: usize = 5;

    #[inline]
    pub fn decode(block: &'a [u8]) -> Result<Self, TooShort> {
        let data = Data(block);
        Ok(Self {
            infomask2: data.u16(0)?,
            infomask: data.u16(2)?,
            header_bytes: data.u8(4)?,
            data: data.rest(Self::FIXED_BYTES)?,
        })
    }

    /// `xl_multi_insert_tuple`: takes the next of several rows off `rest`, with the byte that aligns the one behind it.
    #[inline]
    pub fn take(rest: &mut &'a [u8]) -> Result<Self, TooShort> {
        let bytes = Self::FIXED_BYTES + usize::from(take_u16(rest)?);
        let row = Self::decode(take(rest, bytes)?)?;
        if 1 < rest.len() {
            take(rest, bytes % 2)?;
        }
        Ok(row)
    }
}

/// An update's new version, but for the bytes at either end that it shares with the old one.
#[derive(Clone, Copy, Debug)]
pub struct NewVersion<'a> {
    pub prefix: usize,
    pub suffix: usize,
    pub row: NewRow<'a>,
}

impl<'a> NewVersion<'a> {
    #[inline]
    pub fn decode(update: &Update, mut block: &'a [u8]) -> Result<Self, TooShort> {
        let mut shared = |is_shared| if is_shared { take_u16(&mut block) } else { Ok(0) };
        Ok(Self {
            prefix: shared(update.shares_prefix)?.into(),
            suffix: shared(update.shares_suffix)?.into(),
            row: NewRow::decode(block)?,
        })
    }
}

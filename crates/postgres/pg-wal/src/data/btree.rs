//! The records of btrees: `access/nbtxlog.h`.

use super::{Data, Numbers, TooShort, take_u16};
use crate::record::DecodedRecord;

#[derive(Clone, Copy, Debug)]
pub enum BtreeRecord {
    /// A new tuple, which is block 0's data.
    InsertLeaf {
        number: u16,
    },
    /// A new downlink, which completes the split of block 1. Block 2 is the metapage, if that changes.
    InsertUpper {
        number: u16,
    },
    Split(Split),
    /// A new tuple that falls into the posting list before it.
    InsertIntoPosting {
        number: u16,
    },
    /// Block 0's data lists runs of equal tuples.
    Deduplicate {
        runs_count: u16,
    },
    /// Block 0's data lists tuples that go, then posting lists that get shorter.
    Delete {
        deleted: u16,
        updated: u16,
    },
    Unlink(Unlink),
    /// Block 0 is the root, block 1 its left child, block 2 the metapage.
    NewRoot {
        level: u32,
    },
    HalfDead(HalfDead),
    /// As `Delete`.
    Vacuum {
        deleted: u16,
        updated: u16,
    },
    /// Block 0's data is the new metapage.
    MetaCleanup,
    /// It changes no page, or is of a later version.
    Other,
}

/// Block 0 keeps the left half and block 1 gets the right one. Block 2 is their right sibling, block 3 a child that was split.
#[derive(Clone, Copy, Debug)]
pub struct Split {
    pub is_new_on_left: bool,
    pub level: u32,
    pub first_right_number: u16,
    pub new_number: u16,
    pub place_in_posting: u16,
}

/// Block 0 leaves its siblings, 1 and 2. Block 3 is the half-dead leaf below it, block 4 the metapage.
#[derive(Clone, Copy, Debug)]
pub struct Unlink {
    pub left: u32,
    pub right: u32,
    pub level: u32,
    pub safe_transaction: u64,
    pub leaf_left: u32,
    pub leaf_right: u32,
    pub top_parent: u32,
}

/// The leaf, block 0, loses its downlink in block 1.
#[derive(Clone, Copy, Debug)]
pub struct HalfDead {
    pub parent_number: u16,
    pub left: u32,
    pub right: u32,
    pub top_parent: u32,
}

impl BtreeRecord {
    #[inline(always)]
    pub fn decode(record: &DecodedRecord<'_>) -> Result<Self, TooShort> {
        let (data, operation) = (Data(record.data), record.operation());
        Ok(match operation {
            0x00 => Self::InsertLeaf { number: data.u16(0)? },
            0x10 | 0x20 => Self::InsertUpper { number: data.u16(0)? },
            0x30 | 0x40 => Self::Split(Split {
                is_new_on_left: operation == 0x30,
                level: data.u32(0)?,
                first_right_number: data.u16(4)?,
                new_number: data.u16(6)?,
                place_in_posting: data.u16(8)?,
            }),
            0x50 => Self::InsertIntoPosting { number: data.u16(0)? },
            0x60 => Self::Deduplicate {
                runs_count: data.u16(0)?,
            },
            0x70 => Self::Delete {
                deleted: data.u16(4)?,
                updated: data.u16(6)?,
            },
            0x80 | 0x90 => Self::Unlink(Unlink {
                left: data.u32(0)?,
                right: data.u32(4)?,
                level: data.u32(8)?,
                safe_transaction: data.u64(16)?,
                leaf_left: data.u32(24)?,
                leaf_right: data.u32(28)?,
                top_parent: data.u32(32)?,
            }),
            0xA0 => Self::NewRoot { level: data.u32(4)? },
            0xB0 => Self::HalfDead(HalfDead {
                parent_number: data.u16(0)?,
                left: data.u32(8)?,
                right: data.u32(12)?,
                top_parent: data.u32(16)?,
            }),
            0xC0 => Self::Vacuum {
                deleted: data.u16(0)?,
                updated: data.u16(2)?,
            },
            0xE0 => Self::MetaCleanup,
            _ => Self::Other,
        })
    }
}

/// Block 0 of [`BtreeRecord::InsertIntoPosting`].
#[derive(Clone, Copy, Debug)]
pub struct PostingInsertion<'a> {
    pub place: u16,
    pub tuple: &'a [u8],
}

impl<'a> PostingInsertion<'a> {
    pub fn decode(mut tuple: &'a [u8]) -> Result<Self, TooShort> {
        take_u16(&mut tuple).map(|place| Self { place, tuple })
    }
}

/// `xl_btree_metadata`.
#[derive(Clone, Copy, Debug)]
pub struct Metadata<'a> {
    /// The version, the root and the fast root with their levels, and the count of deleted pages, as the metapage has them.
    pub head: &'a [u8; 24],
    pub all_equal_image: u8,
}

impl<'a> Metadata<'a> {
    pub fn decode(block: &'a [u8]) -> Result<Self, TooShort> {
        let (head, all_equal_image) = (Data(block).array(0)?, Data(block).u8(24)?);
        Ok(Self { head, all_equal_image })
    }
}

/// `xl_btree_update`: takes off `rest` the places in one posting list whose rows go.
pub fn take_deleted_places<'a>(rest: &mut &'a [u8]) -> Result<Numbers<'a>, TooShort> {
    take_u16(rest).and_then(|count| Numbers::take(rest, count))
}

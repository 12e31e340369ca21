//! The records of GiST indexes: `access/gistxlog.h`.

use super::{Data, TooShort};
use crate::record::DecodedRecord;
use crate::version::Format;

#[derive(Clone, Copy, Debug)]
pub enum GistRecord<'a> {
    /// Block 0's data lists tuples that go, then new ones. Block 1 is a child whose split is complete.
    Update {
        deleted: u16,
        inserted: u16,
    },
    /// Dead tuples leave block 0.
    Delete {
        count: u16,
        numbers: &'a [u8],
    },
    Split(Split),
    /// The leaf, block 0, loses its downlink in block 1.
    DeletePage {
        transaction: u64,
        downlink: u16,
    },
    /// It changes no page, or is of a later version.
    Other,
}

/// A page becomes those from block 1 on. Block 0 is a child whose split is complete.
#[derive(Clone, Copy, Debug)]
pub struct Split {
    pub right: u32,
    pub nsn: u64,
    pub is_leaf: bool,
    pub pages_count: u16,
    pub marks_follow_right: bool,
}

impl<'a> GistRecord<'a> {
    #[inline(always)]
    pub fn decode(record: &DecodedRecord<'a>) -> Result<Self, TooShort> {
        let (data, operation) = (Data(record.data), record.operation());
        Ok(match operation {
            0x00 => Self::Update {
                deleted: data.u16(0)?,
                inserted: data.u16(2)?,
            },
            0x10 => Self::Delete {
                count: data.u16(4)?,
                numbers: data.rest(Format::of(record.header.major).gist_delete_bytes)?,
            },
            0x30 => Self::Split(Split {
                right: data.u32(0)?,
                nsn: data.u64(8)?,
                is_leaf: data.bool(16)?,
                pages_count: data.u16(18)?,
                marks_follow_right: data.bool(20)?,
            }),
            0x60 => Self::DeletePage {
                transaction: data.u64(0)?,
                downlink: data.u16(8)?,
            },
            _ => Self::Other,
        })
    }
}

/// What a [`Split`] carries for each of its pages.
#[derive(Clone, Copy, Debug)]
pub struct SplitPage<'a> {
    pub count: u32,
    pub tuples: &'a [u8],
}

impl<'a> SplitPage<'a> {
    pub fn decode(block: &'a [u8]) -> Result<Self, TooShort> {
        let (count, tuples) = (Data(block).u32(0)?, Data(block).rest(4)?);
        Ok(Self { count, tuples })
    }
}

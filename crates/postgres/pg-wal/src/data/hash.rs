//! The records of hash indexes: `access/hash_xlog.h`.

use super::{Data, TooShort, take};
use crate::record::DecodedRecord;
use crate::version;

#[derive(Clone, Copy, Debug)]
pub enum HashRecord<'a> {
    /// A new index.
    InitMeta {
        tuples: f64,
        function: u32,
        fill: u16,
    },
    /// The first bitmap, block 0; block 1 is the metapage.
    InitBitmap {
        bitmap_bytes: u16,
    },
    /// A new tuple, which is block 0's data; block 1 is the metapage.
    Insert {
        number: u16,
    },
    /// Block 0 follows block 1. Blocks 2 to 4: its bitmap, a new bitmap, the metapage.
    AddOverflow {
        bitmap_bytes: u16,
        is_recycled: bool,
    },
    BeginSplit(BeginSplit),
    /// An image of a page of the new bucket.
    SplitPage,
    /// Block 0 is the old bucket, block 1 the new one.
    CompleteSplit {
        old_flags: u16,
        new_flags: u16,
    },
    /// Tuples move from block 2 to block 1.
    MoveContents {
        count: u16,
    },
    Squeeze(Squeeze),
    /// Block 1's data lists tuples that go.
    Delete {
        clears_dead_mark: bool,
    },
    /// The old bucket has no tuple of the new one any more.
    SplitCleanup,
    /// VACUUM has counted.
    UpdateMeta {
        tuples: f64,
    },
    /// Dead tuples leave block 0; block 1 is the metapage.
    VacuumPage {
        count: i32,
        numbers: &'a [u8],
    },
    /// It changes no page, or is of a later version.
    Other,
}

/// Block 0 is the old bucket, block 1 the new one, block 2 the metapage.
#[derive(Clone, Copy, Debug)]
pub struct BeginSplit {
    pub new_bucket: u32,
    pub old_flags: u16,
    pub new_flags: u16,
    pub changes_masks: bool,
    pub changes_split_point: bool,
}

/// The last tuples move from block 2 to block 1. Blocks 3 to 6: the pages before and behind it, its bitmap, the metapage.
#[derive(Clone, Copy, Debug)]
pub struct Squeeze {
    pub previous: u32,
    pub next: u32,
    pub count: u16,
    pub written_is_previous: bool,
}

impl<'a> HashRecord<'a> {
    #[inline(always)]
    pub fn decode(record: &DecodedRecord<'a>) -> Result<Self, TooShort> {
        let (data, operation) = (Data(record.data), record.operation());
        Ok(match operation {
            0x00 => Self::InitMeta {
                tuples: data.f64(0)?,
                function: data.u32(8)?,
                fill: data.u16(12)?,
            },
            0x10 => Self::InitBitmap {
                bitmap_bytes: data.u16(0)?,
            },
            0x20 => Self::Insert { number: data.u16(0)? },
            0x30 => Self::AddOverflow {
                bitmap_bytes: data.u16(0)?,
                is_recycled: data.bool(2)?,
            },
            0x40 => Self::BeginSplit(BeginSplit {
                new_bucket: data.u32(0)?,
                old_flags: data.u16(4)?,
                new_flags: data.u16(6)?,
                changes_masks: data.bit(8, 0)?,
                changes_split_point: data.bit(8, 1)?,
            }),
            0x50 => Self::SplitPage,
            0x60 => Self::CompleteSplit {
                old_flags: data.u16(0)?,
                new_flags: data.u16(2)?,
            },
            0x70 => Self::MoveContents { count: data.u16(0)? },
            0x80 => Self::Squeeze(Squeeze {
                previous: data.u32(0)?,
                next: data.u32(4)?,
                count: data.u16(8)?,
                written_is_previous: data.bool(11)?,
            }),
            0x90 => Self::Delete {
                clears_dead_mark: data.bool(0)?,
            },
            0xA0 => Self::SplitCleanup,
            0xB0 => Self::UpdateMeta { tuples: data.f64(0)? },
            0xC0 => Self::VacuumPage {
                count: version::hash_vacuum_count(record.header.major, data)?,
                numbers: data.rest(8)?,
            },
            _ => Self::Other,
        })
    }
}

/// The one number that a block carries: an overflow page its bucket, a bitmap its bit, the metapage the first free page.
pub fn carried_number(block: &[u8]) -> Result<u32, TooShort> {
    Data(block).u32(0)
}

/// What [`BeginSplit`] carries for the metapage.
#[derive(Clone, Copy, Debug)]
pub struct SplitMeta {
    /// The low one and the high one.
    pub masks: Option<(u32, u32)>,
    /// With the count of overflow pages before it.
    pub split_point: Option<(u32, u32)>,
}

impl SplitMeta {
    pub fn decode(split: BeginSplit, mut block: &[u8]) -> Result<Self, TooShort> {
        let mut pair = || take(&mut block, 8).and_then(|two| Ok((Data(two).u32(0)?, Data(two).u32(4)?)));
        Ok(Self {
            masks: split.changes_masks.then(&mut pair).transpose()?,
            split_point: split.changes_split_point.then(pair).transpose()?,
        })
    }
}

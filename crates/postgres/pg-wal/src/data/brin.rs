//! The records of block range indexes: `access/brin_xlog.h`.

use super::{Data, TooShort};
use crate::record::DecodedRecord;

/// An item of the range map.
#[derive(Clone, Copy, Debug)]
pub struct Range {
    pub heap_block: u32,
    pub pages_per_range: u32,
}

/// A new summary, which is block 0's data. The range map, block 1, leads to it.
#[derive(Clone, Copy, Debug)]
pub struct Summary {
    pub range: Range,
    pub number: u16,
    pub is_on_new_page: bool,
}

impl Summary {
    fn decode(record: &DecodedRecord<'_>, at: usize) -> Result<Summary, TooShort> {
        let data = Data(Data(record.data).rest(at)?);
        Ok(Summary {
            range: Range {
                heap_block: data.u32(0)?,
                pages_per_range: data.u32(4)?,
            },
            number: data.u16(8)?,
            is_on_new_page: record.operation() & 0x80 != 0,
        })
    }
}

#[derive(Clone, Copy, Debug)]
pub enum BrinRecord {
    /// Block 0 is the metapage.
    CreateIndex { pages_per_range: u32, version: u16 },
    /// A range's first summary.
    Insert { new: Summary },
    /// A summary takes the place of one on block 2.
    Update { old_number: u16, new: Summary },
    /// Block 0's data overwrites a summary.
    SamePageUpdate { number: u16 },
    /// The range map gets block 1; block 0 is the metapage.
    ExtendMap { last_block: u32 },
    /// A summary leaves the range map, block 0, and its page, block 1.
    Desummarize { range: Range, number: u16 },
    /// It changes no page, or is of a later version.
    Other,
}

impl BrinRecord {
    #[inline(always)]
    pub fn decode(record: &DecodedRecord<'_>) -> Result<Self, TooShort> {
        let (data, operation) = (Data(record.data), record.operation() & 0x70);
        Ok(match operation {
            0x00 => Self::CreateIndex {
                pages_per_range: data.u32(0)?,
                version: data.u16(4)?,
            },
            0x10 => Self::Insert {
                new: Summary::decode(record, 0)?,
            },
            0x20 => Self::Update {
                old_number: data.u16(0)?,
                new: Summary::decode(record, 4)?,
            },
            0x30 => Self::SamePageUpdate { number: data.u16(0)? },
            0x40 => Self::ExtendMap {
                last_block: data.u32(0)?,
            },
            0x50 => Self::Desummarize {
                range: Range {
                    pages_per_range: data.u32(0)?,
                    heap_block: data.u32(4)?,
                },
                number: data.u16(8)?,
            },
            _ => Self::Other,
        })
    }
}

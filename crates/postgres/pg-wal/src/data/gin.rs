//! The records of inverted indexes: `access/ginxlog.h`.

use super::{Data, TooShort};
use crate::record::DecodedRecord;

/// `sizeof(GinMetaPageData)`.
pub const META_BYTES: usize = 56;

#[derive(Clone, Copy, Debug)]
pub enum GinRecord<'a> {
    /// Block 0 is its root.
    CreatePostingTree {
        segments: &'a [u8],
    },
    /// Into block 0, of a posting tree (`is_data`) or the entry tree. On an inner page it completes the split of block 1.
    Insert {
        is_data: bool,
        right_child: Option<u32>,
    },
    /// Images of blocks 0 to 2. Block 3 is a child whose split is complete.
    Split,
    /// An image of block 0.
    VacuumPage,
    /// Block 0 leaves its parent, block 1, and its left sibling, block 2.
    DeletePage {
        downlink: u16,
        right: u32,
        transaction: u32,
    },
    UpdateMeta(UpdateMeta<'a>),
    /// A new page of the pending list.
    InsertListPage {
        right: u32,
        tuples: i32,
    },
    /// The pages from block 1 on leave the pending list; block 0 is the metapage.
    DeleteListPages {
        metadata: &'a [u8; META_BYTES],
    },
    /// Block 0's data says what becomes of its posting lists.
    VacuumDataLeaf,
    /// It changes no page, or is of a later version.
    Other,
}

/// The pending list gets longer. Block 0 is the metapage, block 1 the list's last page.
#[derive(Clone, Copy, Debug)]
pub struct UpdateMeta<'a> {
    pub metadata: &'a [u8; META_BYTES],
    pub previous_tail: u32,
    pub new_right: u32,
    pub tuples: i32,
}

impl<'a> GinRecord<'a> {
    #[inline(always)]
    pub fn decode(record: &DecodedRecord<'a>) -> Result<Self, TooShort> {
        let (data, operation) = (Data(record.data), record.operation());
        Ok(match operation {
            0x10 => Self::CreatePostingTree {
                segments: data.rest(4)?.get(..data.u32(0)? as usize).ok_or(TooShort)?,
            },
            0x20 => Self::Insert {
                is_data: data.bit(0, 0)?,
                right_child: match data.bit(0, 1)? {
                    true => None,
                    false => Some(u32::from(data.u16(6)?) << 16 | u32::from(data.u16(8)?)),
                },
            },
            0x30 => Self::Split,
            0x40 => Self::VacuumPage,
            0x50 => Self::DeletePage {
                downlink: data.u16(0)?,
                right: data.u32(4)?,
                transaction: data.u32(8)?,
            },
            0x60 => Self::UpdateMeta(UpdateMeta {
                metadata: data.array(16)?,
                previous_tail: data.u32(72)?,
                new_right: data.u32(76)?,
                tuples: data.i32(80)?,
            }),
            0x70 => Self::InsertListPage {
                right: data.u32(0)?,
                tuples: data.i32(4)?,
            },
            0x80 => Self::DeleteListPages {
                metadata: data.array(0)?,
            },
            0x90 => Self::VacuumDataLeaf,
            _ => Self::Other,
        })
    }
}

/// `ginxlogInsertDataInternal`: block 0 of an insertion into an inner page of a posting tree.
#[derive(Clone, Copy, Debug)]
pub struct NewPostingItem<'a> {
    pub number: u16,
    pub item: &'a [u8; 10],
}

impl<'a> NewPostingItem<'a> {
    pub fn decode(block: &'a [u8]) -> Result<Self, TooShort> {
        let (number, item) = (Data(block).u16(0)?, Data(block).array(2)?);
        Ok(Self { number, item })
    }
}

/// `ginxlogInsertEntry`: block 0 of an insertion into the entry tree.
#[derive(Clone, Copy, Debug)]
pub struct NewEntry<'a> {
    pub number: u16,
    pub replaces: bool,
    pub tuple: &'a [u8],
}

impl<'a> NewEntry<'a> {
    pub fn decode(block: &'a [u8]) -> Result<Self, TooShort> {
        let data = Data(block);
        Ok(Self {
            number: data.u16(0)?,
            replaces: data.bool(2)?,
            tuple: data.rest(4)?,
        })
    }
}

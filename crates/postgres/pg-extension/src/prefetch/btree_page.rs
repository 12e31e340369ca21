//! A page of a B-tree, read from its bytes (nbtree.h, itup.h).
//!
//! Invariant: total. Any bytes give an answer.

use std::ops::Range;

use units::PAGE_BYTES;

const HEADER_BYTES: usize = 24;
/// `BTPageOpaqueData`, with the right sibling, the level and the flags.
const SPECIAL_AT: usize = PAGE_BYTES - 16;
/// `BTP_DELETED`, `BTP_META` and `BTP_HALF_DEAD`.
const WITHOUT_ENTRIES: u16 = 0x04 | 0x08 | 0x10;
const LINE_POINTER_DEAD: u32 = 3;
const TUPLE_HEADER_BYTES: usize = 8;
const TID_BYTES: usize = 6;
/// `INDEX_ALT_TID_MASK` in a tuple's `t_info`, and `BT_IS_POSTING` in its offset number.
const POSTING_LIST: u16 = 0x2000;
const POSTING_COUNT_MASK: u16 = 0x0FFF;

/// A leaf or an inner page that is part of its tree.
#[derive(Clone, Copy)]
pub struct BtreePage<'a>(&'a [u8; PAGE_BYTES]);

fn u16_at(bytes: &[u8], at: usize) -> u16 {
    u16::from_le_bytes([bytes[at], bytes[at + 1]])
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from(u16_at(bytes, at + 2)) << 16 | u32::from(u16_at(bytes, at))
}

/// The block of the `ItemPointerData` that these bytes begin with.
fn block_of(tid: &[u8]) -> u32 {
    u32_at(tid, 0).rotate_left(16)
}

impl<'a> BtreePage<'a> {
    pub fn new(bytes: &'a [u8; PAGE_BYTES]) -> Option<BtreePage<'a>> {
        let is_btree = usize::from(u16_at(bytes, 16)) == SPECIAL_AT && usize::from(u16_at(bytes, 12)) <= SPECIAL_AT;
        (is_btree && u16_at(bytes, SPECIAL_AT + 12) & WITHOUT_ENTRIES == 0).then_some(BtreePage(bytes))
    }

    pub fn as_ptr(self) -> *const u8 {
        self.0.as_ptr()
    }

    /// Leaves have level zero.
    pub fn level(self) -> u32 {
        u32_at(self.0, SPECIAL_AT + 8)
    }

    /// The offset numbers of its entries. They follow the high key, which the last page of a level lacks.
    pub fn entries(self) -> Range<u16> {
        let first = if u32_at(self.0, SPECIAL_AT + 4) == 0 { 1 } else { 2 };
        first..1 + u16_at(self.0, 12).saturating_sub(HEADER_BYTES as u16) / 4
    }

    fn line_pointer(self, offset: u16) -> Option<u32> {
        let is_entry = self.entries().contains(&offset);
        is_entry.then(|| u32_at(self.0, HEADER_BYTES + 4 * usize::from(offset - 1)))
    }

    pub fn tuple(self, offset: u16) -> Option<&'a [u8]> {
        let pointer = self.line_pointer(offset)?;
        let (start, bytes) = ((pointer & 0x7FFF) as usize, (pointer >> 17) as usize);
        self.0.get(start..start + bytes).filter(|_| TUPLE_HEADER_BYTES <= bytes)
    }

    /// The child to which an entry of an inner page leads.
    pub fn downlink(self, offset: u16) -> Option<u32> {
        self.tuple(offset).map(block_of)
    }

    /// The heap blocks of a leaf's entry, unless it is known to be dead.
    pub fn heap_blocks(self, offset: u16) -> impl Iterator<Item = u32> {
        let is_alive = self
            .line_pointer(offset)
            .is_some_and(|pointer| pointer >> 15 & 3 != LINE_POINTER_DEAD);
        let tids = self.tuple(offset).filter(|_| is_alive).and_then(|tuple| {
            if u16_at(tuple, 6) & u16_at(tuple, 4) & POSTING_LIST == 0 {
                return tuple.get(..TID_BYTES);
            }
            let count = usize::from(u16_at(tuple, 4) & POSTING_COUNT_MASK);
            tuple.get(block_of(tuple) as usize..)?.get(..count * TID_BYTES)
        });
        let (tids, _) = tids.unwrap_or_default().as_chunks::<TID_BYTES>();
        tids.iter().map(|tid| block_of(tid))
    }
}

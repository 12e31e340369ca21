//! The header of a row, which lies before its fields: a row is known by the place between the two.
//!
//! | format | fixed part, in bits | before that |
//! |---|---|---|
//! | compact | flags 4, rows owned 4, heap number 13, kind 3, distance to the next row 16 | nulls and lengths |
//! | redundant | flags 4, rows owned 4, heap number 13, fields 10, short ends 1, place of the next row 16 | where each field ends |

use crate::bytes::{OUTSIDE, before, get, set};
use crate::page::{Malformed, PAGE_BYTES, Page};

/// Among the flags: the row is deleted, and waits to be purged.
pub const DELETE_MARK: u8 = 0x20;
/// The kind of a compact row that points to a page below its own.
pub const POINTS_TO_PAGE: usize = 1;

/// How the rows of a page look. DYNAMIC is compact, too.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Format {
    /// A row says where each of its fields ends.
    Redundant,
    /// A row can be read only with the definition of its index.
    Compact,
}

impl Format {
    /// The length of the fixed part of the header.
    #[inline]
    pub fn fixed_bytes(self) -> usize {
        match self {
            Format::Redundant => 6,
            Format::Compact => 5,
        }
    }

    /// The row before all others.
    #[inline]
    pub fn infimum(self) -> usize {
        match self {
            Format::Redundant => 101,
            Format::Compact => 99,
        }
    }

    /// The row after all others.
    #[inline]
    pub fn supremum(self) -> usize {
        match self {
            Format::Redundant => 116,
            Format::Compact => 112,
        }
    }

    /// Those two, with which a page's heap begins.
    pub fn first_rows(self) -> &'static [u8] {
        match self {
            Format::Redundant => b"\x08\x01\0\0\x03\0\x74infimum\0\x09\x01\0\x08\x03\0\0supremum\0",
            Format::Compact => b"\x01\0\x02\0\x0dinfimum\0\x01\0\x0b\0\0supremum",
        }
    }

    /// The next row of its list; 0 if there is none.
    #[inline]
    pub fn next(self, page: &Page, row: usize) -> Result<usize, Malformed> {
        Ok(match (self, get(page, before(row, 2)?)?) {
            (Format::Compact, distance @ 1..) => (row + distance) % PAGE_BYTES,
            (_, place) => place,
        })
    }

    /// Sets the next row of its list.
    #[inline]
    pub fn link(self, page: &mut Page, row: usize, next: usize) -> Result<(), Malformed> {
        let is_distance = self == Format::Compact && next != 0;
        set(
            page,
            before(row, 2)?,
            if is_distance { next.wrapping_sub(row) } else { next },
        )
    }

    /// For how many rows, itself the last, it stands in the page's slots.
    #[inline]
    pub(crate) fn owned(self, page: &Page, row: usize) -> Result<u8, Malformed> {
        Ok(page.get(before(row, self.fixed_bytes())?).ok_or(OUTSIDE)? & 0x0f)
    }

    #[inline]
    pub(crate) fn own(self, page: &mut Page, row: usize, rows_count: u8) -> Result<(), Malformed> {
        let byte = page.get_mut(before(row, self.fixed_bytes())?).ok_or(OUTSIDE)?;
        *byte = *byte & 0xf0 | rows_count & 0x0f;
        Ok(())
    }

    /// The row's number in the order in which the heap was filled.
    #[inline]
    pub fn heap_number(self, page: &Page, row: usize) -> Result<usize, Malformed> {
        Ok(get(page, before(row, self.fixed_bytes() - 1)?)? >> 3)
    }

    /// The four flags, in the high half of a byte.
    #[inline]
    pub fn flags(self, page: &Page, row: usize) -> Result<u8, Malformed> {
        Ok(page.get(before(row, self.fixed_bytes())?).ok_or(OUTSIDE)? & 0xf0)
    }

    /// Gives the flags in `mask` the values that they have in `flags`.
    #[inline]
    pub fn set_flags(self, page: &mut Page, row: usize, mask: u8, flags: u8) -> Result<(), Malformed> {
        let byte = page.get_mut(before(row, self.fixed_bytes())?).ok_or(OUTSIDE)?;
        *byte = *byte & !mask | flags & mask;
        Ok(())
    }
}

/// The part of a redundant row's header that says where each field ends. The ends stand in reverse order, in one or two bytes each.
#[derive(Clone, Copy, Debug)]
pub struct FieldEnds {
    /// How many fields the row has.
    pub count: usize,
    end_bytes: usize,
    /// The offset behind the entry of the first field.
    behind: usize,
}

impl FieldEnds {
    /// Those of a row that has `gap_bytes` between them and the fixed part of its header.
    #[inline]
    pub fn of(page: &Page, row: usize, gap_bytes: usize) -> Result<FieldEnds, Malformed> {
        let bits = get(page, before(row, 4)?)?;
        Ok(FieldEnds {
            count: bits >> 1 & 0x3ff,
            end_bytes: 2 - (bits & 1),
            behind: before(row, Format::Redundant.fixed_bytes() + gap_bytes)?,
        })
    }

    /// The bytes that they take.
    pub fn bytes_count(self) -> usize {
        self.count * self.end_bytes
    }

    /// The offset of a field's entry, whose highest bit says that the field is NULL. Fields count from 0.
    #[inline]
    pub fn entry(self, field: usize) -> Result<usize, Malformed> {
        before(self.behind, (field + 1) * self.end_bytes)
    }

    /// The length of the first so many fields together.
    #[inline]
    pub fn end(self, page: &Page, fields_count: usize) -> Result<usize, Malformed> {
        let Some(last) = fields_count.checked_sub(1) else {
            return Ok(0);
        };
        if self.count <= last {
            return Err(Malformed("the row has no such field"));
        }
        let entry = get(page, self.entry(last)?)?;
        Ok(if self.end_bytes == 1 {
            entry >> 8 & 0x7f
        } else {
            entry & 0x3fff
        })
    }
}

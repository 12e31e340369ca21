//! The header of a row, which lies before its fields: a row is known by the place between the two.
//!
//! | format | fixed part, in bits | before that |
//! |---|---|---|
//! | compact | flags 4, rows owned 4, heap number 13, kind 3, distance to the next row 16 | nulls and lengths |
//! | redundant | flags 4, rows owned 4, heap number 13, fields 10, short ends 1, place of the next row 16 | where each field ends |

use innodb_log::Malformed;
use innodb_log::page::{PAGE_BYTES, Page};

use crate::bytes::{OUTSIDE, before, get, put, set};

/// Among the flags.
const DELETE_MARK: u8 = 0x20;
/// Kinds of compact rows, beside the ordinary one.
const POINTS_TO_PAGE: usize = 1;
const HAS_ADDED_COLUMNS: usize = 4;

/// How the rows of a page look. DYNAMIC is compact, too.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Format {
    Redundant,
    Compact,
}

/// Where a new row goes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Place {
    HeapTop,
    /// In the place of the row that was freed last. A compact one's fields begin so many bytes behind those of that.
    Freed {
        shift: isize,
    },
}

/// A new row as the log has it: without what it shares with the row before it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NewRow<'a> {
    /// Two flags in its lowest bits, then one bit and a count whose meaning the format gives.
    pub(crate) description: usize,
    /// Right before the fixed part.
    pub(crate) shared_header_bytes: usize,
    /// Right behind it.
    pub(crate) shared_field_bytes: usize,
    /// The rest of the header, then the rest of the fields.
    pub(crate) own: &'a [u8],
}

impl NewRow<'_> {
    /// Compact: it has added columns. Redundant: the ends of its fields take one byte each.
    fn bit(&self) -> bool {
        self.description & 4 != 0
    }

    /// Compact: the bytes of its header that are its own. Redundant: its fields but one.
    fn count(&self) -> usize {
        self.description >> 3
    }
}

impl Format {
    pub(crate) fn fixed_bytes(self) -> usize {
        match self {
            Format::Redundant => 6,
            Format::Compact => 5,
        }
    }

    /// The row before all others.
    pub(crate) fn infimum(self) -> usize {
        match self {
            Format::Redundant => 101,
            Format::Compact => 99,
        }
    }

    /// The row after all others.
    pub(crate) fn supremum(self) -> usize {
        match self {
            Format::Redundant => 116,
            Format::Compact => 112,
        }
    }

    /// Those two, with which a page's heap begins.
    pub(crate) fn first_rows(self) -> &'static [u8] {
        match self {
            Format::Redundant => b"\x08\x01\0\0\x03\0\x74infimum\0\x09\x01\0\x08\x03\0\0supremum\0",
            Format::Compact => b"\x01\0\x02\0\x0dinfimum\0\x01\0\x0b\0\0supremum",
        }
    }

    /// The next row of its list; 0 if there is none.
    #[inline]
    pub(crate) fn next(self, page: &Page, row: usize) -> Result<usize, Malformed> {
        Ok(match (self, get(page, before(row, 2)?)?) {
            (Format::Compact, distance @ 1..) => (row + distance) % PAGE_BYTES,
            (_, place) => place,
        })
    }

    #[inline]
    pub(crate) fn link(self, page: &mut Page, row: usize, next: usize) -> Result<(), Malformed> {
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

    pub(crate) fn heap_number(self, page: &Page, row: usize) -> Result<usize, Malformed> {
        Ok(get(page, before(row, self.fixed_bytes() - 1)?)? >> 3)
    }

    /// The length of a new row's header, without the fixed part.
    pub(crate) fn header_bytes(self, row: &NewRow<'_>) -> usize {
        match self {
            Format::Redundant => (row.count() + 1) << u8::from(!row.bit()),
            Format::Compact => row.count() + row.shared_header_bytes,
        }
    }

    /// Writes the fixed part of a new row that owns none, but for its link.
    pub(crate) fn describe(
        self,
        page: &mut Page,
        at: usize,
        (row, heap_number): (&NewRow<'_>, usize),
        is_leaf: bool,
    ) -> Result<(), Malformed> {
        let first = (row.description & 3) << 20 | heap_number << 3;
        let bits = match self {
            Format::Redundant => first << 8 | (row.count() + 1) << 1 | usize::from(row.bit()),
            Format::Compact if !is_leaf => first | POINTS_TO_PAGE,
            Format::Compact if row.bit() => first | HAS_ADDED_COLUMNS,
            Format::Compact => first,
        };
        let (bytes, length) = ((bits as u32).to_be_bytes(), self.fixed_bytes() - 2);
        put(page, before(at, self.fixed_bytes())?, &bytes[4 - length..])
    }
}

/// How many fields a redundant row has, and how many bytes say where each ends.
fn redundant_shape(page: &Page, row: usize) -> Result<(usize, usize), Malformed> {
    let bits = get(page, before(row, 4)?)?;
    Ok((bits >> 1 & 0x3ff, 2 - (bits & 1)))
}

/// Where the first so many fields of a redundant row end. The ends stand in reverse order, below bits that say more of each field.
fn redundant_end(page: &Page, row: usize, fields_count: usize) -> Result<usize, Malformed> {
    let (_, end_bytes) = redundant_shape(page, row)?;
    let end = get(
        page,
        before(row, Format::Redundant.fixed_bytes() + fields_count * end_bytes)?,
    )?;
    Ok(match (fields_count, end_bytes) {
        (0, _) => 0,
        (_, 1) => end >> 8 & 0x7f,
        _ => end & 0x3fff,
    })
}

/// The length of a redundant row's header without the fixed part, and that of its fields.
pub(crate) fn redundant_size(page: &Page, row: usize) -> Result<(usize, usize), Malformed> {
    let (fields_count, end_bytes) = redundant_shape(page, row)?;
    Ok((fields_count * end_bytes, redundant_end(page, row, fields_count)?))
}

/// A field of a redundant row, by its number from 0 on.
pub(crate) fn redundant_field(page: &Page, row: usize, field: usize) -> Result<&[u8], Malformed> {
    let (start, end) = (redundant_end(page, row, field)?, redundant_end(page, row, field + 1)?);
    let is_there = field < redundant_shape(page, row)?.0;
    page.get(row + start..row + end).filter(|_| is_there).ok_or(OUTSIDE)
}

/// Whether a redundant row is deleted, and waits to be purged.
pub(crate) fn is_delete_marked(page: &Page, row: usize) -> Result<bool, Malformed> {
    Ok(page.get(before(row, Format::Redundant.fixed_bytes())?).ok_or(OUTSIDE)? & DELETE_MARK != 0)
}

//! Rows as MariaDB's log describes them.

use innodb_page::bytes::{OUTSIDE, before, put};
use innodb_page::rows::{FieldEnds, Format, POINTS_TO_PAGE};
use innodb_page::{Malformed, Page};

/// The kind of a compact row that has columns which were added instantly.
const HAS_ADDED_COLUMNS: usize = 4;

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

    /// The length of its header, without the fixed part.
    pub(crate) fn header_bytes(&self, format: Format) -> usize {
        match format {
            Format::Redundant => (self.count() + 1) << u8::from(!self.bit()),
            Format::Compact => self.count() + self.shared_header_bytes,
        }
    }

    /// Writes the fixed part of its header, but for its link.
    pub(crate) fn describe(
        &self,
        format: Format,
        page: &mut Page,
        (at, heap_number): (usize, usize),
        is_leaf: bool,
    ) -> Result<(), Malformed> {
        let first = (self.description & 3) << 20 | heap_number << 3;
        let bits = match format {
            Format::Redundant => first << 8 | (self.count() + 1) << 1 | usize::from(self.bit()),
            Format::Compact if !is_leaf => first | POINTS_TO_PAGE,
            Format::Compact if self.bit() => first | HAS_ADDED_COLUMNS,
            Format::Compact => first,
        };
        let (bytes, length) = ((bits as u32).to_be_bytes(), format.fixed_bytes() - 2);
        put(page, before(at, format.fixed_bytes())?, &bytes[4 - length..])
    }
}

/// The length of a redundant row's header without the fixed part, and that of its fields.
pub(crate) fn redundant_size(page: &Page, row: usize) -> Result<(usize, usize), Malformed> {
    let ends = FieldEnds::of(page, row, 0)?;
    Ok((ends.bytes_count(), ends.end(page, ends.count)?))
}

/// A field of a redundant row, by its number from 0 on.
pub(crate) fn redundant_field(page: &Page, row: usize, field: usize) -> Result<&[u8], Malformed> {
    let ends = FieldEnds::of(page, row, 0)?;
    page.get(row + ends.end(page, field)?..row + ends.end(page, field + 1)?)
        .ok_or(OUTSIDE)
}

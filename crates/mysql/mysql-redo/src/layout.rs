//! How long a row is, and where its fields are.
//!
//! A row that was written after an instant column change has its row version in the byte before the fixed part of its header.
//! Before that, a compact row has a bit for each field that may be NULL, and then the lengths of its variable fields. Both run
//! towards the start of the page.

use std::ops::Range;

use innodb_page::bytes::{OUTSIDE, before, range};
use innodb_page::rows::{FieldEnds, Format, POINTS_TO_PAGE};
use innodb_page::{Malformed, Page};
use mysql_log::{Field, Index, Length};

/// Among a row's flags: it is the first of its level, and precedes every key.
pub(crate) const FIRST_OF_LEVEL: u8 = 0x10;
const HAS_VERSION: u8 = 0x40;
/// Before MySQL 8.0.29, a row with an instantly added column had this flag and another header.
const HAS_FIELDS_COUNT: u8 = 0x80;

/// The low bits of the third byte before a compact row.
pub(crate) const KIND_BITS: u8 = 7;
const ORDINARY: usize = 0;
/// The infimum and the supremum consist of their names.
const END_ROW_BYTES: usize = 8;
const PAGE_NUMBER_BYTES: usize = 4;

const NO_SUCH_FIELD: Malformed = Malformed("the row has no such field");

/// The fields of an index, in their physical order.
pub(crate) struct Layout {
    pub(crate) format: Format,
    fields: Vec<Field>,
    key_fields_count: usize,
}

/// Where a field of a row is.
pub(crate) struct Place {
    pub(crate) bytes: Range<usize>,
    /// The offset of the byte whose highest bit says that the field is NULL. Only a redundant row keeps room for such a field.
    pub(crate) null_flag: Option<usize>,
}

impl Layout {
    pub(crate) fn of(index: &Index<'_>) -> Result<Layout, Malformed> {
        Ok(Layout {
            format: index.format,
            fields: index.fields()?,
            key_fields_count: index.key_fields_count,
        })
    }

    /// All bytes of a row, from the start of its header.
    #[inline]
    pub(crate) fn extent(&self, page: &Page, row: usize) -> Result<Range<usize>, Malformed> {
        let extent = match self.format {
            Format::Compact => self.walk_compact(page, row, |_, _| ())?,
            Format::Redundant => {
                let ends = self.field_ends(page, row)?;
                ends.entry(before(ends.count, 1)?)?..row + ends.end(page, ends.count)?
            }
        };
        range(extent.start, extent.len())
    }

    /// The field with this logical number.
    pub(crate) fn place(&self, page: &Page, row: usize, number: usize) -> Result<Place, Malformed> {
        if self.format == Format::Compact {
            let mut found = None;
            self.walk_compact(page, row, |field, bytes| {
                if field.number == number {
                    found = Some(bytes);
                }
            })?;
            return Ok(Place {
                bytes: found.ok_or(NO_SUCH_FIELD)?,
                null_flag: None,
            });
        }
        let (ends, version) = (self.field_ends(page, row)?, self.version(page, row)?.unwrap_or(0));
        let mut stored = self.fields.iter().filter(|field| field.is_in(version));
        let position = match self.fields.is_empty() {
            true => number,
            false => stored.position(|field| field.number == number).ok_or(NO_SUCH_FIELD)?,
        };
        Ok(Place {
            bytes: row + ends.end(page, position)?..row + ends.end(page, position + 1)?,
            null_flag: Some(ends.entry(position)?),
        })
    }

    #[inline]
    fn version(&self, page: &Page, row: usize) -> Result<Option<u8>, Malformed> {
        match self.format.flags(page, row)? & (HAS_VERSION | HAS_FIELDS_COUNT) {
            0 => Ok(None),
            HAS_VERSION => byte(page, before(row, self.format.fixed_bytes() + 1)?).map(Some),
            _ => Err(Malformed("the row has instant columns from before MySQL 8.0.29")),
        }
    }

    fn field_ends(&self, page: &Page, row: usize) -> Result<FieldEnds, Malformed> {
        FieldEnds::of(page, row, self.version(page, row)?.is_some().into())
    }

    /// Visits the fields that are not NULL, and returns the row's extent.
    #[inline]
    fn walk_compact(
        &self,
        page: &Page,
        row: usize,
        mut visit: impl FnMut(&Field, Range<usize>),
    ) -> Result<Range<usize>, Malformed> {
        let fixed = before(row, Format::Compact.fixed_bytes())?;
        let (fields_count, trailing_bytes) = match usize::from(byte(page, row - 3)? & KIND_BITS) {
            ORDINARY => (self.fields.len(), 0),
            POINTS_TO_PAGE => (self.key_fields_count, PAGE_NUMBER_BYTES),
            _ => return Ok(fixed..row + END_ROW_BYTES),
        };
        let version = self.version(page, row)?;
        let stored = self.fields.iter().filter(|field| field.is_in(version.unwrap_or(0)));
        // A row above the leaves has as many bits as a leaf row of version 0, although it has only the key.
        let nulls = fixed - usize::from(version.is_some());
        let mut start = before(
            nulls,
            stored.clone().filter(|field| field.is_nullable).count().div_ceil(8),
        )?;
        let (mut nullable_count, mut end) = (0, row);
        for field in stored.take(fields_count) {
            if field.is_nullable {
                let is_null = byte(page, nulls - 1 - nullable_count / 8)? >> (nullable_count % 8) & 1 != 0;
                nullable_count += 1;
                if is_null {
                    continue;
                }
            }
            let length = length_of(field, page, &mut start)?;
            visit(field, end..end + length);
            end += length;
        }
        Ok(start..end + trailing_bytes)
    }
}

/// Reads a length from the bytes before `start`, if the field has one, and moves `start` over it.
#[inline]
fn length_of(field: &Field, page: &Page, start: &mut usize) -> Result<usize, Malformed> {
    let mut take = || {
        *start = before(*start, 1)?;
        byte(page, *start).map(usize::from)
    };
    Ok(match field.length {
        Length::Fixed(length) => length,
        Length::Short => take()?,
        Length::Long => match take()? {
            length @ ..0x80 => length,
            // The second bit says that the rest of the value is on other pages.
            high => (high & 0x3f) << 8 | take()?,
        },
    })
}

#[inline]
fn byte(page: &Page, at: usize) -> Result<u8, Malformed> {
    page.get(at).copied().ok_or(OUTSIDE)
}

//! A page of an index: a heap of rows, linked in the order of their keys; a list of freed rows; and slots.
//!
//! The two servers keep the order and the slots alike. They differ in how they reuse freed rows, which is left to them.

use crate::bytes::{HEADER_END, PAGE_TYPE, TRAILER, add, get, put, set};
use crate::page::{Malformed, Page};
use crate::rows::Format;
use crate::slots::{self, Group, SLOTS_COUNT};

/// In the header: the end of the heap.
pub const HEAP_TOP: usize = HEADER_END + 2;
/// In the header: the rows in the heap, freed ones included.
pub const HEAP_COUNT: usize = HEADER_END + 4;
/// In the header: the head of the list of freed rows, or 0.
pub const FIRST_FREED: usize = HEADER_END + 6;
/// In the header: the bytes of the heap that no row uses.
pub const GARBAGE_BYTES: usize = HEADER_END + 8;
const LAST_INSERTED: usize = HEADER_END + 10;
const DIRECTION: usize = HEADER_END + 12;
const DIRECTION_COUNT: usize = HEADER_END + 14;
const ROWS_COUNT: usize = HEADER_END + 16;
/// In the header: the height above the leaves.
pub const LEVEL: usize = HEADER_END + 26;
/// The start of the heap.
pub const HEAP: usize = HEADER_END + 56;

/// In [`HEAP_COUNT`].
const IS_COMPACT: usize = 0x8000;
/// The lowest bits of [`DIRECTION`]: on which side of the one before it the last row was inserted.
const DIRECTION_BITS: usize = 7;
const LEFT: usize = 1;
const RIGHT: usize = 2;
const NO_DIRECTION: usize = 5;

/// The type of a page of a B-tree.
pub const INDEX_PAGE_TYPE: usize = 17855;
/// The type of a page of an R-tree.
pub const SPATIAL_PAGE_TYPE: usize = 17854;

/// The format of the rows on an index page.
#[inline]
pub fn format_of(page: &Page) -> Result<Format, Malformed> {
    let is_compact = get(page, HEAP_COUNT)? & IS_COMPACT != 0;
    Ok(if is_compact { Format::Compact } else { Format::Redundant })
}

/// A page that has the infimum and the supremum of its format.
pub struct IndexPage<'a> {
    /// Its bytes.
    pub page: &'a mut Page,
    /// That of its rows.
    pub format: Format,
}

impl<'a> IndexPage<'a> {
    /// Makes it one without rows. Its level, its index and its segments stay.
    pub fn begin(page: &mut Page, format: Format, page_type: usize) -> Result<(), Malformed> {
        page[HEADER_END..LEVEL].fill(0);
        page[HEAP..TRAILER].fill(0);
        put(page, HEAP, format.first_rows())?;
        let fields = [
            (PAGE_TYPE, page_type),
            (SLOTS_COUNT, 2),
            (HEAP_TOP, HEAP + format.first_rows().len()),
            (HEAP_COUNT, 2 | if format == Format::Compact { IS_COMPACT } else { 0 }),
            (DIRECTION, NO_DIRECTION),
            (slots::place(0)?, format.infimum()),
            (slots::place(1)?, format.supremum()),
        ];
        fields.into_iter().try_for_each(|(at, number)| set(page, at, number))
    }

    /// Checks that it is an index page of this format.
    #[inline]
    pub fn of(page: &'a mut Page, format: Format) -> Result<IndexPage<'a>, Malformed> {
        let has_ends = get(page, slots::place(0)?)? == format.infimum() && 2 <= get(page, SLOTS_COUNT)?;
        match has_ends && format_of(page)? == format {
            true => Ok(IndexPage { page, format }),
            false => Err(Malformed("it is no index page of that format")),
        }
    }

    /// The row that follows the infimum or another row in the order of the keys.
    #[inline]
    pub fn after(&self, row: usize) -> Result<usize, Malformed> {
        let (next, top) = (self.format.next(self.page, row)?, get(self.page, HEAP_TOP)?);
        match row <= top && (self.format.supremum()..=top).contains(&next) {
            true => Ok(next),
            false => Err(Malformed("no row is there")),
        }
    }

    /// The row that precedes the supremum or another row. Only the slots lead there.
    pub fn before(&self, row: usize) -> Result<usize, Malformed> {
        Group::of(self.page, self.format, row)?.row_before(self.page, row)
    }

    /// The rows in the heap, with the freed ones, the infimum and the supremum.
    #[inline]
    pub fn heap_count(&self) -> Result<usize, Malformed> {
        Ok(get(self.page, HEAP_COUNT)? & !IS_COMPACT)
    }

    /// Takes room from the top of the heap, and returns its offset and its heap number.
    #[inline]
    pub fn grow_heap(&mut self, bytes_count: usize) -> Result<(usize, usize), Malformed> {
        let (top, heap_number) = (get(self.page, HEAP_TOP)?, self.heap_count()?);
        if slots::place(get(self.page, SLOTS_COUNT)?.max(1) - 1)? < top + bytes_count {
            return Err(Malformed("the heap has no room for the row"));
        }
        set(self.page, HEAP_TOP, top + bytes_count)?;
        add(self.page, HEAP_COUNT, 1)?;
        Ok((top, heap_number))
    }

    /// Makes a row that stands in the heap the successor of `previous`.
    #[inline]
    pub fn link_in(&mut self, previous: usize, row: usize) -> Result<(), Malformed> {
        let (format, next) = (self.format, self.after(previous)?);
        let group = Group::of(self.page, format, next)?;
        format.own(self.page, row, 0)?;
        format.link(self.page, row, next)?;
        format.link(self.page, previous, row)?;
        add(self.page, ROWS_COUNT, 1)?;
        group.grow(self.page)?;
        self.note_direction(previous, next)?;
        set(self.page, LAST_INSERTED, row)
    }

    /// Takes the successor of `previous` out of the order, and returns it. The caller frees it.
    #[inline]
    pub fn link_out(&mut self, previous: usize) -> Result<usize, Malformed> {
        let (format, row) = (self.format, self.after(previous)?);
        let (group, next) = (Group::of(self.page, format, row)?, format.next(self.page, row)?);
        if next == 0 {
            return Err(Malformed("there is no row to delete"));
        }
        format.link(self.page, previous, next)?;
        group.shrink(self.page, previous, row)?;
        set(self.page, LAST_INSERTED, 0)?;
        add(self.page, ROWS_COUNT, -1)?;
        Ok(row)
    }

    /// Takes the last `rows_count` rows, which begin with `first`, out of the order. They stay linked to each other, and the caller frees them.
    pub fn link_out_from(&mut self, first: usize, rows_count: usize) -> Result<(), Malformed> {
        let group = Group::of(self.page, self.format, first)?;
        let previous = group.row_before(self.page, first)?;
        group.end_before(self.page, first)?;
        self.format.link(self.page, previous, self.format.supremum())?;
        set(self.page, LAST_INSERTED, 0)?;
        add(self.page, ROWS_COUNT, -(rows_count as isize))
    }

    /// Forgets where the last rows were inserted.
    pub fn forget_direction(&mut self) -> Result<(), Malformed> {
        set(self.page, LAST_INSERTED, 0)?;
        set(self.page, DIRECTION, NO_DIRECTION)?;
        set(self.page, DIRECTION_COUNT, 0)
    }

    /// InnoDB counts inserts that go on in one direction, and splits the page by that.
    fn note_direction(&mut self, previous: usize, next: usize) -> Result<(), Malformed> {
        let page = &mut *self.page;
        if get(page, PAGE_TYPE)? == SPATIAL_PAGE_TYPE {
            return Ok(());
        }
        let (last, field) = (get(page, LAST_INSERTED)?, get(page, DIRECTION)?);
        let (direction, count) = match (field & DIRECTION_BITS, get(page, DIRECTION_COUNT)?) {
            (so_far, count) if last == previous && so_far != LEFT => (RIGHT, count + 1),
            (so_far, count) if last == next && so_far != RIGHT => (LEFT, count + 1),
            _ => (NO_DIRECTION, 0),
        };
        set(page, DIRECTION, field & !DIRECTION_BITS | direction)?;
        set(page, DIRECTION_COUNT, count)
    }
}

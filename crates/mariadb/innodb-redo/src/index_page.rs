//! A page of an index: a heap of rows, linked in the order of their keys; a list of freed rows; and slots.

use innodb_log::Malformed;
use innodb_log::page::Page;

use crate::bytes::{HEADER_END, OUTSIDE, PAGE_TYPE, TRAILER, add, before, copy, get, put, range, set};
use crate::rows::{Format, NewRow, Place, redundant_size};
use crate::slots::{self, Group, SLOTS_COUNT};

/// Fields of its header, of two bytes each.
const HEAP_TOP: usize = HEADER_END + 2;
const HEAP_COUNT: usize = HEADER_END + 4;
const FIRST_FREED: usize = HEADER_END + 6;
const GARBAGE_BYTES: usize = HEADER_END + 8;
const LAST_INSERTED: usize = HEADER_END + 10;
const DIRECTION: usize = HEADER_END + 12;
const DIRECTION_COUNT: usize = HEADER_END + 14;
const ROWS_COUNT: usize = HEADER_END + 16;
pub(crate) const LEVEL: usize = HEADER_END + 26;
const HEAP: usize = HEADER_END + 56;

/// In [`HEAP_COUNT`].
const IS_COMPACT: usize = 0x8000;
/// The lowest bits of [`DIRECTION`]: on which side of the one before it the last row was inserted.
const DIRECTION_BITS: usize = 7;
const LEFT: usize = 1;
const RIGHT: usize = 2;
const NO_DIRECTION: usize = 5;

const INDEX_PAGE_TYPE: usize = 17855;
const SPATIAL_PAGE_TYPE: usize = 17854;

pub(crate) struct IndexPage<'a> {
    page: &'a mut Page,
    format: Format,
}

impl<'a> IndexPage<'a> {
    /// Makes it one without rows. Its level, its index and its segments stay.
    pub(crate) fn begin(page: &mut Page, format: Format) -> Result<(), Malformed> {
        page[HEADER_END..LEVEL].fill(0);
        page[HEAP..TRAILER].fill(0);
        put(page, HEAP, format.first_rows())?;
        let fields = [
            (PAGE_TYPE, INDEX_PAGE_TYPE),
            (SLOTS_COUNT, 2),
            (HEAP_TOP, HEAP + format.first_rows().len()),
            (HEAP_COUNT, 2 | if format == Format::Compact { IS_COMPACT } else { 0 }),
            (DIRECTION, NO_DIRECTION),
            (slots::place(0)?, format.infimum()),
            (slots::place(1)?, format.supremum()),
        ];
        fields.into_iter().try_for_each(|(at, number)| set(page, at, number))
    }

    pub(crate) fn of(page: &'a mut Page, format: Format) -> Result<IndexPage<'a>, Malformed> {
        let is_compact = get(page, HEAP_COUNT)? & IS_COMPACT != 0;
        let has_ends = get(page, slots::place(0)?)? == format.infimum() && 2 <= get(page, SLOTS_COUNT)?;
        match has_ends && is_compact == (format == Format::Compact) {
            true => Ok(IndexPage { page, format }),
            false => Err(Malformed("it is no index page of that format")),
        }
    }

    pub(crate) fn insert(mut self, after: usize, place: Place, new: &NewRow<'_>) -> Result<(), Malformed> {
        let format = self.format;
        let (previous, next) = self.pair(after)?;
        let group = Group::of(self.page, format, next)?;
        let own_header_bytes = before(format.header_bytes(new), new.shared_header_bytes)?;
        let (own_header, own_fields) = new.own.split_at_checked(own_header_bytes).ok_or(OUTSIDE)?;
        let shared_bytes = new.shared_header_bytes + format.fixed_bytes();
        let header_bytes = own_header.len() + shared_bytes;
        let (row, heap_number) = self.allocate(place, header_bytes, new.shared_field_bytes + own_fields.len())?;

        let page = &mut *self.page;
        put(page, row - header_bytes, own_header)?;
        let shared = before(previous, shared_bytes)?;
        copy(page, shared, row - shared_bytes, shared_bytes + new.shared_field_bytes)?;
        put(page, row + new.shared_field_bytes, own_fields)?;
        format.describe(page, row, (new, heap_number), get(page, LEVEL)? == 0)?;
        format.link(page, row, next)?;
        format.link(page, previous, row)?;
        add(page, ROWS_COUNT, 1)?;
        group.grow(page)?;
        self.note_direction(previous, next)?;
        set(self.page, LAST_INSERTED, row)
    }

    pub(crate) fn delete(page: &mut Page, after: usize, compact_size: Option<(usize, usize)>) -> Result<(), Malformed> {
        let format = compact_size.map_or(Format::Redundant, |_| Format::Compact);
        let mut index = IndexPage::of(page, format)?;
        let (previous, row) = index.pair(after)?;
        let (header_bytes, field_bytes) = compact_size.map_or_else(|| redundant_size(index.page, row), Ok)?;
        let group = Group::of(index.page, format, row)?;
        let next = format.next(index.page, row)?;
        if next == 0 {
            return Err(Malformed("there is no row to delete"));
        }
        format.link(index.page, previous, next)?;
        group.shrink(index.page, previous, row)?;
        index.free(row, header_bytes + format.fixed_bytes(), field_bytes)?;
        set(page, LAST_INSERTED, 0)?;
        add(page, ROWS_COUNT, -1)
    }

    /// The row so many bytes behind the infimum, and the next one.
    fn pair(&self, after: usize) -> Result<(usize, usize), Malformed> {
        let (row, top) = (self.format.infimum() + after, get(self.page, HEAP_TOP)?);
        let next = self.format.next(self.page, row)?;
        match row <= top && (self.format.supremum()..=top).contains(&next) {
            true => Ok((row, next)),
            false => Err(Malformed("no row is there")),
        }
    }

    /// The place of a new row, and its heap number.
    fn allocate(&mut self, place: Place, header_bytes: usize, field_bytes: usize) -> Result<(usize, usize), Malformed> {
        let (page, format, bytes_count) = (&mut *self.page, self.format, header_bytes + field_bytes);
        let top = get(page, HEAP_TOP)?;
        let Place::Freed { shift } = place else {
            if slots::place(get(page, SLOTS_COUNT)? - 1)? < top + bytes_count {
                return Err(Malformed("the heap has no room for the row"));
            }
            let heap_number = get(page, HEAP_COUNT)? & !IS_COMPACT;
            set(page, HEAP_TOP, top + bytes_count)?;
            add(page, HEAP_COUNT, 1)?;
            return Ok((top + header_bytes, heap_number));
        };
        let freed = get(page, FIRST_FREED)?;
        let row = match format {
            Format::Compact => freed.checked_add_signed(shift).ok_or(OUTSIDE)?,
            Format::Redundant => before(freed, format.fixed_bytes() + redundant_size(page, freed)?.0)? + header_bytes,
        };
        let garbage = get(page, GARBAGE_BYTES)?;
        if row < HEAP + format.first_rows().len() + header_bytes || top < row + field_bytes || garbage < bytes_count {
            return Err(Malformed("no freed row has room for the row"));
        }
        set(page, GARBAGE_BYTES, garbage - bytes_count)?;
        set(page, FIRST_FREED, format.next(page, freed)?)?;
        Ok((row, format.heap_number(page, freed)?))
    }

    /// The heap's last row goes with its header; any other keeps that, for the list of freed rows.
    fn free(&mut self, row: usize, header_bytes: usize, field_bytes: usize) -> Result<(), Malformed> {
        let (page, format) = (&mut *self.page, self.format);
        let (start, fields) = (before(row, header_bytes)?, range(row, field_bytes)?);
        // A larger row may have had its place before.
        let slack = before(get(page, HEAP_TOP)?, fields.end)?;
        if format.heap_number(page, row)? + 1 == get(page, HEAP_COUNT)? & !IS_COMPACT {
            page[start..fields.end].fill(0);
            set(page, HEAP_TOP, start)?;
            add(page, HEAP_COUNT, -1)?;
            return add(page, GARBAGE_BYTES, -(slack as isize));
        }
        page[fields].fill(0);
        format.link(page, row, get(page, FIRST_FREED)?)?;
        set(page, FIRST_FREED, row)?;
        add(page, GARBAGE_BYTES, (header_bytes + field_bytes) as isize)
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

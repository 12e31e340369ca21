//! How MariaDB inserts and deletes the rows of an index page.

use innodb_page::bytes::{OUTSIDE, add, before, copy, get, put, range, set};
use innodb_page::index::{FIRST_FREED, GARBAGE_BYTES, HEAP, HEAP_COUNT, HEAP_TOP, IndexPage, LEVEL};
use innodb_page::rows::Format;
use innodb_page::{Malformed, Page};

use crate::rows::{NewRow, Place, redundant_size};

/// Inserts a row behind the one that is `after` bytes behind the infimum.
pub(crate) fn insert(mut index: IndexPage<'_>, after: usize, place: Place, new: &NewRow<'_>) -> Result<(), Malformed> {
    let (format, previous) = (index.format, index.format.infimum() + after);
    let own_header_bytes = before(new.header_bytes(format), new.shared_header_bytes)?;
    let (own_header, own_fields) = new.own.split_at_checked(own_header_bytes).ok_or(OUTSIDE)?;
    let shared_bytes = new.shared_header_bytes + format.fixed_bytes();
    let header_bytes = own_header.len() + shared_bytes;
    let (row, heap_number) = allocate(
        &mut index,
        place,
        header_bytes,
        new.shared_field_bytes + own_fields.len(),
    )?;

    let page = &mut *index.page;
    put(page, row - header_bytes, own_header)?;
    let shared = before(previous, shared_bytes)?;
    copy(page, shared, row - shared_bytes, shared_bytes + new.shared_field_bytes)?;
    put(page, row + new.shared_field_bytes, own_fields)?;
    new.describe(format, page, (row, heap_number), get(page, LEVEL)? == 0)?;
    index.link_in(previous, row)
}

/// Deletes the successor of the row that is `after` bytes behind the infimum.
pub(crate) fn delete(page: &mut Page, after: usize, compact_size: Option<(usize, usize)>) -> Result<(), Malformed> {
    let format = compact_size.map_or(Format::Redundant, |_| Format::Compact);
    let mut index = IndexPage::of(page, format)?;
    let row = index.link_out(format.infimum() + after)?;
    let (header_bytes, field_bytes) = compact_size.map_or_else(|| redundant_size(index.page, row), Ok)?;
    free(index, row, header_bytes + format.fixed_bytes(), field_bytes)
}

/// The place of a new row, and its heap number.
fn allocate(
    index: &mut IndexPage<'_>,
    place: Place,
    header_bytes: usize,
    field_bytes: usize,
) -> Result<(usize, usize), Malformed> {
    let bytes_count = header_bytes + field_bytes;
    let Place::Freed { shift } = place else {
        let (start, heap_number) = index.grow_heap(bytes_count)?;
        return Ok((start + header_bytes, heap_number));
    };
    let (page, format) = (&mut *index.page, index.format);
    let (freed, top) = (get(page, FIRST_FREED)?, get(page, HEAP_TOP)?);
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
fn free(index: IndexPage<'_>, row: usize, header_bytes: usize, field_bytes: usize) -> Result<(), Malformed> {
    let (heap_count, IndexPage { page, format }) = (index.heap_count()?, index);
    let (start, fields) = (before(row, header_bytes)?, range(row, field_bytes)?);
    // A larger row may have had its place before.
    let slack = before(get(page, HEAP_TOP)?, fields.end)?;
    if format.heap_number(page, row)? + 1 == heap_count {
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

//! How MySQL inserts and removes the rows of an index page. A removed row keeps its bytes, and joins the list of freed rows.

use innodb_page::bytes::{HEADER_END, PAGE_TYPE, add, before, copy, get, put, range, set};
use innodb_page::index::{FIRST_FREED, GARBAGE_BYTES, IndexPage, LEVEL};
use innodb_page::rows::Format;
use innodb_page::{Malformed, PAGE_BYTES, Page};
use mysql_log::{NewRow, NewRows};

use crate::layout::{KIND_BITS, Layout};

/// In the header of a leaf of a secondary index: the highest ID of a transaction that has changed it.
const LAST_TRANSACTION: usize = HEADER_END + 18;
/// More rows than a page can hold, so that a list that loops is noticed.
const ROWS_MAX: usize = PAGE_BYTES / 5;

/// An index page whose rows can be measured.
pub(crate) struct Rows<'a> {
    index: IndexPage<'a>,
    layout: &'a Layout,
}

impl<'a> Rows<'a> {
    #[inline]
    pub(crate) fn of(page: &'a mut Page, layout: &'a Layout) -> Result<Rows<'a>, Malformed> {
        Ok(Rows {
            index: IndexPage::of(page, layout.format)?,
            layout,
        })
    }

    /// Returns the new row.
    pub(crate) fn insert(&mut self, previous: usize, new: &NewRow<'_>) -> Result<usize, Malformed> {
        let (format, shared) = (self.layout.format, self.layout.extent(self.index.page, previous)?);
        let (flags_and_kind, header_bytes, shared_bytes) = match new.shape {
            Some(shape) => shape,
            None => (
                self.flags_and_kind(previous)?,
                previous - shared.start,
                before(shared.len(), new.own.len())?,
            ),
        };
        let bytes_count = shared_bytes + new.own.len();
        if shared.len() < shared_bytes || !(format.fixed_bytes()..=bytes_count).contains(&header_bytes) {
            return Err(Malformed("the row does not fit its predecessor"));
        }
        let (start, heap_number) = self.allocate(bytes_count)?;
        let (page, row) = (&mut *self.index.page, start + header_bytes);
        copy(page, shared.start, start, shared_bytes)?;
        put(page, start + shared_bytes, new.own)?;
        format.set_flags(page, row, 0xf0, flags_and_kind)?;
        if format == Format::Compact {
            page[row - 3] = page[row - 3] & !KIND_BITS | flags_and_kind & KIND_BITS;
        }
        self.link_in(previous, row, heap_number)
    }

    pub(crate) fn fill(&mut self, mut rows: NewRows<'_>) -> Result<(), Malformed> {
        let last = self.index.before(self.layout.format.supremum())?;
        rows.try_fold(last, |previous, new| self.insert(previous, &new))?;
        self.index.forget_direction()
    }

    pub(crate) fn delete(&mut self, row: usize) -> Result<(), Malformed> {
        self.delete_after(self.index.before(row)?)
    }

    pub(crate) fn delete_before(&mut self, row: usize) -> Result<(), Malformed> {
        let infimum = self.layout.format.infimum();
        for _ in 0..self.list(self.index.after(infimum)?, row)?.len() {
            self.delete_after(infimum)?;
        }
        Ok(())
    }

    pub(crate) fn delete_from(&mut self, first: usize) -> Result<(), Malformed> {
        let rows = self.list(first, self.layout.format.supremum())?;
        let last = *rows.last().ok_or(Malformed("there is no row to delete"))?;
        let lengths = rows
            .iter()
            .map(|row| Ok(self.layout.extent(self.index.page, *row)?.len()));
        let bytes_count = lengths.sum::<Result<usize, Malformed>>()?;
        self.index.link_out_from(first, rows.len())?;
        self.free(first, last, bytes_count)
    }

    pub(crate) fn reorganize(&mut self) -> Result<(), Malformed> {
        let (format, old) = (self.layout.format, *self.index.page);
        let rows = self.list(self.index.after(format.infimum())?, format.supremum())?;
        IndexPage::begin(self.index.page, format, get(&old, PAGE_TYPE)?)?;
        if get(&old, LEVEL)? == 0 {
            put(self.index.page, LAST_TRANSACTION, &old[range(LAST_TRANSACTION, 8)?])?;
        }
        let mut previous = format.infimum();
        for row in rows {
            let extent = self.layout.extent(&old, row)?;
            let (start, heap_number) = self.index.grow_heap(extent.len())?;
            put(self.index.page, start, &old[extent.clone()])?;
            previous = self.link_in(previous, start + (row - extent.start), heap_number)?;
        }
        Ok(())
    }

    /// The rows from `first` up to `end`, which is not included.
    fn list(&self, first: usize, end: usize) -> Result<Vec<usize>, Malformed> {
        let (mut rows, mut row) = (Vec::new(), first);
        while row != end {
            if ROWS_MAX <= rows.len() {
                return Err(Malformed("the rows form a loop"));
            }
            rows.push(row);
            row = self.index.after(row)?;
        }
        Ok(rows)
    }

    /// The start of room for a row, and its heap number. Only the row that was freed last is considered for reuse.
    #[inline]
    fn allocate(&mut self, bytes_count: usize) -> Result<(usize, usize), Malformed> {
        let (page, format) = (&mut *self.index.page, self.layout.format);
        let freed = get(page, FIRST_FREED)?;
        let room = if freed == 0 {
            0..0
        } else {
            self.layout.extent(page, freed)?
        };
        if room.len() < bytes_count {
            return self.index.grow_heap(bytes_count);
        }
        set(page, FIRST_FREED, format.next(page, freed)?)?;
        set(page, GARBAGE_BYTES, before(get(page, GARBAGE_BYTES)?, bytes_count)?)?;
        Ok((room.start, format.heap_number(page, freed)?))
    }

    #[inline]
    fn link_in(&mut self, previous: usize, row: usize, heap_number: usize) -> Result<usize, Malformed> {
        let at = before(row, self.layout.format.fixed_bytes() - 1)?;
        set(self.index.page, at, heap_number << 3 | get(self.index.page, at)? & 7)?;
        self.index.link_in(previous, row).map(|()| row)
    }

    fn delete_after(&mut self, previous: usize) -> Result<(), Malformed> {
        let row = self.index.link_out(previous)?;
        self.free(row, row, self.layout.extent(self.index.page, row)?.len())
    }

    /// Puts rows that are linked to each other at the head of the list of freed rows.
    fn free(&mut self, first: usize, last: usize, bytes_count: usize) -> Result<(), Malformed> {
        let page = &mut *self.index.page;
        self.layout.format.link(page, last, get(page, FIRST_FREED)?)?;
        set(page, FIRST_FREED, first)?;
        add(page, GARBAGE_BYTES, bytes_count as isize)
    }

    fn flags_and_kind(&self, row: usize) -> Result<u8, Malformed> {
        let kind = get(self.index.page, before(row, 4)?)? as u8 & KIND_BITS;
        Ok(self.layout.format.flags(self.index.page, row)? | kind)
    }
}

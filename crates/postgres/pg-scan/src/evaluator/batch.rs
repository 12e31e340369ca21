//! The visible tuples of one page, and where their columns lie (PostgreSQL 15, `slot_deform_heap_tuple`).
//!
//! Columns are located one at a time, when they are first needed, for the rows that are still selected. The rows do not
//! depend on each other, so the CPU overlaps their loads.
//!
//! Invariants:
//! - A located datum of a selected row lies wholly within its tuple.
//! - The tuples together are no larger than a page, even if damaged line pointers make them overlap.

use units::PAGE_BYTES;

use crate::datum::{Layout, short_varlena_bytes, word_at};
use crate::outcome::HandBack;
use crate::page::{ALIGNMENT_MAX, HeapPage, ITEMS_MAX, PAGE_HEADER_BYTES, Page, TUPLE_HEADER_BYTES, Tuple};
use crate::program::{Column, ColumnIndex};
use crate::rows::{MISSING, NULL, Rows};

/// The tuples of a page that the snapshot sees.
#[derive(Clone, Copy, Debug)]
pub enum Visible<'a> {
    /// Every tuple with a normal line pointer.
    All,
    /// The tuples with these offset numbers.
    Items(&'a [u16]),
}

/// Vectorised loops take this many rows at a time. A few surplus rows cost less than a loop for the remainder.
const CHUNK_ROWS: usize = 32;

/// One number for each row of a batch, in whole chunks.
pub(super) type PerRow = [u16; ITEMS_MAX.next_multiple_of(CHUNK_ROWS)];

/// The numbers of all rows.
pub(super) static ALL_ROWS: PerRow = {
    let mut rows = [0; _];
    let mut row = 0;
    while row < ITEMS_MAX {
        rows[row] = row as u16;
        row += 1;
    }
    rows
};

pub(super) struct Batch {
    layouts: Vec<Layout>,
    tuples: Box<Tuples>,
    /// The rows that have passed everything so far, in ascending order.
    selection: Vec<u16>,
    /// For each located column and selected row: the datum's offset, `NULL` or `MISSING`.
    offsets: Vec<PerRow>,
    located_count: usize,
}

struct Tuples {
    count: usize,
    items: PerRow,
    starts: PerRow,
    columns_counts: PerRow,
    /// The offset of the NULL bitmap, or zero without one.
    bitmaps: PerRow,
    /// The end of the last located datum. It lags behind in rows that are no longer selected.
    cursors: PerRow,
    ends: PerRow,
    columns_count_min: u16,
    /// A bit for each column that may be NULL in some tuple. The highest bit also stands for all later columns.
    nullable: u64,
}

impl Batch {
    pub fn new(columns: &[Column]) -> Batch {
        Batch {
            layouts: columns.iter().map(Layout::of).collect(),
            tuples: Box::new(Tuples {
                count: 0,
                items: [0; _],
                starts: [0; _],
                columns_counts: [0; _],
                bitmaps: [0; _],
                cursors: [0; _],
                ends: [0; _],
                columns_count_min: 0,
                nullable: 0,
            }),
            selection: Vec::with_capacity(ITEMS_MAX),
            offsets: Vec::new(),
            located_count: 0,
        }
    }

    /// Selects all visible tuples of another page.
    pub fn start(&mut self, page: &Page, visible: Visible<'_>) -> Result<(), HandBack> {
        let heap_page = HeapPage::new(page)?;
        match visible {
            Visible::All => self.tuples.list(heap_page, heap_page.items())?,
            Visible::Items(items) => {
                self.tuples.list(heap_page, items.iter().copied())?;
                check(self.tuples.count == items.len())?;
            }
        }
        self.located_count = 0;
        ALL_ROWS[..self.tuples.count].clone_into(&mut self.selection);
        Ok(())
    }

    pub fn len(&self) -> usize {
        self.selection.len()
    }

    pub fn selection(&self) -> &[u16] {
        &self.selection
    }

    /// Narrows the selection, given one verdict for each selected row.
    pub fn retain(&mut self, verdicts: impl Iterator<Item = bool>) {
        retain(&mut self.selection, verdicts);
    }

    /// Locates all columns up to this one.
    pub fn locate(&mut self, page: &Page, last: ColumnIndex) -> Result<(), HandBack> {
        let count = usize::from(last.0) + 1;
        if self.located_count == 0 {
            self.tuples.read_headers(page)?;
        }
        if self.offsets.len() < count {
            self.offsets.resize(count, [NULL; _]);
        }
        for column in self.located_count..count {
            let (layout, offsets) = (self.layouts[column], &mut self.offsets[column]);
            match (self.tuples.all_store(column), layout.fixed_bytes) {
                (true, Some(bytes)) => self.tuples.pass_fixed(layout, bytes, offsets),
                (true, None) => self.tuples.pass_varlenas(page, layout, &self.selection, offsets),
                (false, _) => self
                    .tuples
                    .pass_optional(page, layout, column, &self.selection, offsets),
            }
        }
        self.located_count = self.located_count.max(count);
        check(self.tuples.are_cursors_within())
    }

    /// The offsets of a located column.
    pub fn offsets(&self, column: ColumnIndex) -> &PerRow {
        &self.offsets[..self.located_count][usize::from(column.0)]
    }

    /// Whether the column is known to be neither NULL nor missing in any row.
    pub fn all_store(&self, column: ColumnIndex) -> bool {
        self.tuples.all_store(usize::from(column.0))
    }

    /// Fills `rows` with these columns of the selected rows.
    pub fn project(&mut self, page: &Page, projection: &[ColumnIndex], rows: &mut Rows) -> Result<(), HandBack> {
        if let Some(&last) = projection.last() {
            self.locate(page, last)?;
        }
        let columns = projection.iter().map(|&column| self.offsets(column).as_slice());
        rows.select(&self.selection, &self.tuples.items, columns);
        Ok(())
    }
}

impl Tuples {
    /// Reads only the line pointers, which is all that `count(*)` needs.
    fn list(&mut self, page: HeapPage<'_>, items: impl Iterator<Item = u16>) -> Result<(), HandBack> {
        let (mut row, mut used_bytes) = (0, PAGE_HEADER_BYTES);
        for item in items {
            let Some(tuple) = page.tuple(item)? else { continue };
            check(row < ITEMS_MAX)?;
            (self.items[row], self.starts[row], self.ends[row]) = (item, tuple.start as u16, tuple.end as u16);
            used_bytes += tuple.end - tuple.start;
            row += 1;
        }
        self.count = row;
        self.ends[row..row.next_multiple_of(CHUNK_ROWS)].fill(u16::MAX);
        check(used_bytes <= PAGE_BYTES)
    }

    fn read_headers(&mut self, page: &Page) -> Result<(), HandBack> {
        self.nullable = 0;
        for row in 0..self.count.min(ITEMS_MAX) {
            let tuple = Tuple::at(page, self.starts[row].into(), self.ends[row].into())?;
            let (bitmap, data) = (tuple.start + TUPLE_HEADER_BYTES, tuple.start + tuple.header_bytes());
            check(bitmap <= data && data.is_multiple_of(ALIGNMENT_MAX))?;
            self.bitmaps[row] = 0;
            if tuple.has_nulls() {
                check(bitmap + usize::from(tuple.columns_count()).div_ceil(8) <= data && data <= tuple.end)?;
                self.bitmaps[row] = bitmap as u16;
                self.nullable |= !word_at(page, bitmap) | 1 << 63;
            }
            (self.columns_counts[row], self.cursors[row]) = (tuple.columns_count(), data as u16);
        }
        self.columns_count_min = self.columns_counts[..self.count]
            .iter()
            .copied()
            .fold(u16::MAX, u16::min);
        Ok(())
    }

    fn all_store(&self, column: usize) -> bool {
        column < usize::from(self.columns_count_min) && self.nullable >> column.min(63) & 1 == 0
    }

    /// Advances all rows, selected or not, which takes a few vector instructions.
    fn pass_fixed(&mut self, layout: Layout, bytes: u16, offsets: &mut PerRow) {
        for (cursor, offset) in self.cursors[..self.count.next_multiple_of(CHUNK_ROWS)]
            .iter_mut()
            .zip(offsets)
        {
            *offset = layout.align(*cursor);
            *cursor = offset.saturating_add(bytes);
        }
    }

    /// This is the hottest loop of most scans. Inlined, it would run out of CPU registers.
    #[inline(never)]
    fn pass_varlenas(&mut self, page: &Page, layout: Layout, selection: &[u16], offsets: &mut PerRow) {
        if selection.len() == self.count {
            for (cursor, offset) in self.cursors[..self.count].iter_mut().zip(offsets) {
                (*offset, *cursor) = varlena_extent(page, layout, *cursor);
            }
            return;
        }
        for row in selection.iter().map(|&row| usize::from(row)) {
            (offsets[row], self.cursors[row]) = varlena_extent(page, layout, self.cursors[row]);
        }
    }

    fn pass_optional(&mut self, page: &Page, layout: Layout, column: usize, selection: &[u16], offsets: &mut PerRow) {
        for row in selection.iter().map(|&row| usize::from(row)) {
            let (bitmap, cursor) = (usize::from(self.bitmaps[row]), self.cursors[row]);
            (offsets[row], self.cursors[row]) = if usize::from(self.columns_counts[row]) <= column {
                (MISSING, cursor)
            } else if bitmap != 0 && page[bitmap + column / 8] >> (column % 8) & 1 == 0 {
                (NULL, cursor)
            } else if let Some(bytes) = layout.fixed_bytes {
                (layout.align(cursor), layout.align(cursor).saturating_add(bytes))
            } else {
                varlena_extent(page, layout, cursor)
            };
        }
    }

    /// A cursor that has left its tuple never returns, so one check covers all columns so far.
    fn are_cursors_within(&self) -> bool {
        let pairs = self.cursors[..self.count.next_multiple_of(CHUNK_ROWS)]
            .iter()
            .zip(&self.ends);
        pairs.fold(0, |excess, (cursor, &end)| excess | cursor.saturating_sub(end)) == 0
    }
}

/// Keeps the rows whose verdict is true, without a branch that the CPU would have to predict.
pub(super) fn retain(selection: &mut Vec<u16>, verdicts: impl Iterator<Item = bool>) {
    let rows = selection.as_mut_slice();
    let mut kept = 0;
    for (position, verdict) in (0..rows.len()).zip(verdicts) {
        rows[kept] = rows[position];
        kept += usize::from(verdict);
    }
    selection.truncate(kept);
}

/// The start and end of the varlena at or after `cursor`. A malformed one ends beyond the page.
#[inline]
fn varlena_extent(page: &Page, layout: Layout, cursor: u16) -> (u16, u16) {
    match page.get(usize::from(cursor)).copied().and_then(short_varlena_bytes) {
        Some(bytes) => (cursor, cursor.wrapping_add(u16::from(bytes))),
        None => long_varlena_extent(page, layout, cursor).unwrap_or((NULL, u16::MAX)),
    }
}

#[cold]
fn long_varlena_extent(page: &Page, layout: Layout, cursor: u16) -> Option<(u16, u16)> {
    let start = layout.start(cursor, *page.get(usize::from(cursor))?);
    Some((
        start,
        start + layout.datum(page.get(usize::from(start)..)?)?.len() as u16,
    ))
}

fn check(is_valid: bool) -> Result<(), HandBack> {
    if is_valid { Ok(()) } else { Err(HandBack::Layout) }
}

//! What each record does to its page.

use innodb_page::bytes::{PAGE_TYPE, initialise, put, range, set};
use innodb_page::index::{HEAP, IndexPage, format_of};
use innodb_page::rows::DELETE_MARK;
use innodb_page::{Malformed, PAGE_BYTES, Page, PageId};
use mysql_log::{Change, Index, RowChange};

use crate::index_page::Rows;
use crate::layout::{FIRST_OF_LEVEL, Layout};
use crate::{undo, update};

const BITMAP_PAGE_TYPE: usize = 5;
/// A bitmap page has four bits for each of as many pages as a page has bytes.
const BITMAP_BYTES: usize = PAGE_BYTES / 2;

/// Applies one record. The caller sets the page's LSN, and discards the page after an error.
#[inline]
pub fn apply(id: PageId, change: Change<'_>, page: &mut Page) -> Result<(), Malformed> {
    match change {
        Change::Initialise => initialise(page, id),
        Change::WriteNumber(at, bytes_count, number) => put(page, at, &number.to_be_bytes()[8 - bytes_count.min(8)..]),
        Change::WriteString(at, bytes) => put(page, at, bytes),
        Change::BeginBitmapPage => {
            page[range(HEAP, BITMAP_BYTES)?].fill(0);
            set(page, PAGE_TYPE, BITMAP_PAGE_TYPE)
        }
        Change::BeginUndoPage(kind) => undo::begin_page(page, kind),
        Change::BeginUndoLog(transaction) => undo::begin_log(page, transaction),
        Change::ReuseUndoLog(transaction) => undo::reuse_log(page, transaction),
        Change::AppendUndo(bytes) => innodb_page::undo::append(page, bytes),
        Change::EraseUndoEnd => undo::erase_end(page),
        Change::BeginIndexPage(format, page_type) => IndexPage::begin(page, format, page_type),
        Change::MarkFirstRow(row) => set_flag(page, row, FIRST_OF_LEVEL, true),
        Change::MarkSecondaryRow(row, is_deleted) => set_flag(page, row, DELETE_MARK, is_deleted),
        Change::Rows(index, change) => change_rows(&index, change, page),
    }
}

fn change_rows(index: &Index<'_>, change: RowChange<'_>, page: &mut Page) -> Result<(), Malformed> {
    let layout = Layout::of(index)?;
    let mut rows = Rows::of(page, &layout)?;
    match change {
        RowChange::Insert(previous, new) => rows.insert(previous, &new).map(drop),
        RowChange::Fill(new) => rows.fill(new),
        RowChange::Delete(row) => rows.delete(row),
        RowChange::DeleteBefore(row) => rows.delete_before(row),
        RowChange::DeleteFrom(row) => rows.delete_from(row),
        RowChange::Reorganize => rows.reorganize(),
        RowChange::Mark {
            row,
            is_deleted,
            system_fields,
        } => {
            set_flag(page, row, DELETE_MARK, is_deleted)?;
            update::write_system_fields(page, &layout, row, system_fields)
        }
        RowChange::Update {
            row,
            flags,
            system_fields,
            mut fields,
        } => {
            layout
                .format
                .set_flags(page, row, DELETE_MARK | FIRST_OF_LEVEL, flags)?;
            update::write_system_fields(page, &layout, row, system_fields)?;
            fields.try_for_each(|field| update::write_field(page, &layout, row, field))
        }
    }
}

fn set_flag(page: &mut Page, row: usize, flag: u8, is_set: bool) -> Result<(), Malformed> {
    let IndexPage { page, format } = IndexPage::of(page, format_of(page)?)?;
    format.set_flags(page, row, flag, if is_set { flag } else { 0 })
}

//! What InnoDB's records do to one page.

use innodb_log::{Body, Records};
use innodb_page::bytes::{HEADER_END, NEIGHBOURS, OUTSIDE, PAGE_TYPE, TRAILER, copy, initialise, put, range, set_lsn};
use innodb_page::index::{INDEX_PAGE_TYPE, IndexPage};
use innodb_page::undo::{self, UNDO_HEADER_END};
use innodb_page::{Malformed, Page, PageId};

use crate::change::{Change, KINDS, kind};
use crate::index_page;

/// The first page of an undo segment has the address of the segment here.
const UNDO_SEGMENT: std::ops::Range<usize> = UNDO_HEADER_END + 4..UNDO_HEADER_END + 14;
/// The address of no page in a list of pages.
const NOWHERE: [u8; 6] = [0xff, 0xff, 0xff, 0xff, 0, 0];

/// Applies records that end at `lsn`. An error comes with the kind of the record.
pub(crate) fn apply(records: &[u8], lsn: u64, page: &mut Page) -> Result<(), (&'static str, Malformed)> {
    let mut cursor = 0;
    for record in Records::of(records) {
        let Body::Page {
            id,
            is_named,
            operation,
            payload,
        } = record.map_err(|error| ("any", error))?.body
        else {
            return Err(("any", Malformed("redo for no page")));
        };
        let from = if is_named { 0 } else { cursor };
        let changed = Change::decode(operation, payload).and_then(|next| change(next, id, from, page));
        cursor = changed.map_err(|error| (KINDS[kind(operation, payload)], error))?;
    }
    set_lsn(page, lsn);
    Ok(())
}

/// Answers from where the gap of the next change counts.
#[inline]
fn change(change: Change<'_>, id: PageId, cursor: usize, page: &mut Page) -> Result<usize, Malformed> {
    match change {
        Change::Nothing => return Ok(cursor),
        Change::Write { gap, bytes } => return put(page, cursor + gap, bytes).map(|()| cursor + gap + bytes.len()),
        Change::Fill { gap, length, pattern } => {
            let filled = &mut page[range(cursor + gap, length)?];
            match pattern {
                [byte] => filled.fill(*byte),
                _ => (filled.chunks_mut(pattern.len())).for_each(|part| part.copy_from_slice(&pattern[..part.len()])),
            }
            return Ok(cursor + gap + length);
        }
        Change::Move { gap, length, from } => {
            let to = cursor + gap;
            return copy(page, to.checked_add_signed(from).ok_or(OUTSIDE)?, to, length).map(|()| to + length);
        }
        Change::Initialise => {
            initialise(page, id)?;
            put(page, NEIGHBOURS, &[0xff; 8])?;
        }
        Change::BeginIndexPage(format) => IndexPage::begin(page, format, INDEX_PAGE_TYPE)?,
        Change::BeginUndoPage => begin_undo(page)?,
        Change::AppendUndo(bytes) => undo::append(page, bytes)?,
        Change::Insert {
            format,
            after,
            place,
            row,
        } => index_page::insert(IndexPage::of(page, format)?, after, place, &row)?,
        Change::Delete { after, compact_size } => index_page::delete(page, after, compact_size)?,
        Change::Trim => return Err(Malformed("it is for no page")),
    }
    Ok(PAGE_TYPE)
}

fn begin_undo(page: &mut Page) -> Result<(), Malformed> {
    page[HEADER_END..UNDO_SEGMENT.start].fill(0);
    page[UNDO_SEGMENT.end..TRAILER].fill(0);
    undo::begin(page)?;
    put(page, undo::FREE + 2, [NOWHERE; 2].as_flattened())
}

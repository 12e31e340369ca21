//! What InnoDB's records do to one page.

use innodb_log::page::{self, Page};
use innodb_log::{Body, Malformed, PageId, Records};

use crate::bytes::{HEADER_END, NEIGHBOURS, OUTSIDE, PAGE_TYPE, TRAILER, copy, get, put, range, set};
use crate::change::{Change, KINDS, kind};
use crate::index_page::IndexPage;

/// In the header of all pages.
const BLOCK: usize = 4;
const SPACE: usize = 34;

const UNDO_PAGE_TYPE: usize = 2;
/// Of an undo page: where its next record goes, where its header ends, and what a segment's first page has behind that.
const UNDO_FREE: usize = HEADER_END + 4;
const UNDO_HEADER_END: usize = HEADER_END + 18;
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
    page::set_lsn(page, lsn);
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
            page.fill(0);
            put(page, BLOCK, &id.block.to_be_bytes())?;
            put(page, NEIGHBOURS, &[0xff; 8])?;
            put(page, SPACE, &id.space.to_be_bytes())?;
        }
        Change::BeginIndexPage(format) => IndexPage::begin(page, format)?,
        Change::BeginUndoPage => begin_undo(page)?,
        Change::AppendUndo(bytes) => append_undo(page, bytes)?,
        Change::Insert {
            format,
            after,
            place,
            row,
        } => IndexPage::of(page, format)?.insert(after, place, &row)?,
        Change::Delete { after, compact_size } => IndexPage::delete(page, after, compact_size)?,
        Change::Trim => return Err(Malformed("it is for no page")),
    }
    Ok(PAGE_TYPE)
}

fn begin_undo(page: &mut Page) -> Result<(), Malformed> {
    set(page, PAGE_TYPE, UNDO_PAGE_TYPE)?;
    page[HEADER_END..UNDO_SEGMENT.start].fill(0);
    page[UNDO_SEGMENT.end..TRAILER].fill(0);
    // Where the records of its last transaction begin, and end.
    set(page, UNDO_FREE - 2, UNDO_HEADER_END)?;
    set(page, UNDO_FREE, UNDO_HEADER_END)?;
    put(page, UNDO_FREE + 2, [NOWHERE; 2].as_flattened())
}

/// An undo record stands between the place of its end and that of its start, so that it is found from both sides.
fn append_undo(page: &mut Page, bytes: &[u8]) -> Result<(), Malformed> {
    let start = get(page, UNDO_FREE)?;
    let end = start + bytes.len() + 4;
    if start < UNDO_HEADER_END || TRAILER < end {
        return Err(Malformed("the undo page has no room there"));
    }
    set(page, start, end)?;
    put(page, start + 2, bytes)?;
    set(page, end - 2, start)?;
    set(page, UNDO_FREE, end)
}

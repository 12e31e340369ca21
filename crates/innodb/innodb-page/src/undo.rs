//! A page of the undo log.

use crate::bytes::{HEADER_END, PAGE_TYPE, TRAILER, get, put, set};
use crate::page::{Malformed, Page};

/// In its header: where the records of its last transaction begin.
const START: usize = HEADER_END + 2;
/// In its header: where the next record goes.
pub const FREE: usize = HEADER_END + 4;
/// The end of its header. The first page of a segment continues with the segment's header.
pub const UNDO_HEADER_END: usize = HEADER_END + 18;
const UNDO_PAGE_TYPE: usize = 2;

/// Makes it an undo page without records.
pub fn begin(page: &mut Page) -> Result<(), Malformed> {
    set(page, PAGE_TYPE, UNDO_PAGE_TYPE)?;
    begin_records(page, UNDO_HEADER_END)
}

/// Lets the records of a transaction begin at this offset.
pub fn begin_records(page: &mut Page, at: usize) -> Result<(), Malformed> {
    set(page, START, at)?;
    set(page, FREE, at)
}

/// An undo record stands between the offset of its end and that of its start, so that it is found from both sides.
#[inline]
pub fn append(page: &mut Page, bytes: &[u8]) -> Result<(), Malformed> {
    let start = get(page, FREE)?;
    let end = start + bytes.len() + 4;
    if start < UNDO_HEADER_END || TRAILER < end {
        return Err(Malformed("the undo page has no room there"));
    }
    set(page, start, end)?;
    put(page, start + 2, bytes)?;
    set(page, end - 2, start)?;
    set(page, FREE, end)
}

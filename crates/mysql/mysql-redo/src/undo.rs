//! The headers of undo pages, segments and logs. The first page of a segment holds a log for each transaction that has used it.

use innodb_page::bytes::{HEADER_END, OUTSIDE, TRAILER, get, put, set};
use innodb_page::undo::{self, FREE, UNDO_HEADER_END};
use innodb_page::{Malformed, Page};

/// In the page's header: whether its records undo inserts or updates.
const PAGE_KIND: usize = HEADER_END;

/// In the segment's header.
const STATE: usize = UNDO_HEADER_END;
const LAST_LOG: usize = UNDO_HEADER_END + 2;
const SEGMENT_HEADER_END: usize = UNDO_HEADER_END + 30;
const ACTIVE: usize = 1;

/// From the start of a log's header, which is its transaction's ID.
const NEEDS_PURGE: usize = 16;
const FIRST_RECORD: usize = 18;
const LOG_FLAGS: usize = 20;
const NEXT_LOG: usize = 30;
const PREVIOUS_LOG: usize = 32;
const LOG_HEADER_BYTES: usize = 46;

pub(crate) fn begin_page(page: &mut Page, kind: u32) -> Result<(), Malformed> {
    set(page, PAGE_KIND, kind as usize)?;
    undo::begin(page)
}

pub(crate) fn begin_log(page: &mut Page, transaction: u64) -> Result<(), Malformed> {
    let (log, previous) = (get(page, FREE)?, get(page, LAST_LOG)?);
    activate_log(page, log, transaction)?;
    if previous != 0 {
        set(page, previous + NEXT_LOG, log)?;
    }
    set(page, LAST_LOG, log)?;
    set(page, log + NEEDS_PURGE, 1)?;
    set(page, log + NEXT_LOG, 0)?;
    set(page, log + PREVIOUS_LOG, previous)
}

/// The undo of inserts is not needed after the commit, so the next transaction overwrites it.
pub(crate) fn reuse_log(page: &mut Page, transaction: u64) -> Result<(), Malformed> {
    activate_log(page, SEGMENT_HEADER_END, transaction)
}

pub(crate) fn erase_end(page: &mut Page) -> Result<(), Malformed> {
    let free = get(page, FREE)?;
    page.get_mut(free..TRAILER).ok_or(OUTSIDE)?.fill(0xff);
    Ok(())
}

fn activate_log(page: &mut Page, log: usize, transaction: u64) -> Result<(), Malformed> {
    undo::begin_records(page, log + LOG_HEADER_BYTES)?;
    set(page, STATE, ACTIVE)?;
    put(page, log, &transaction.to_be_bytes())?;
    set(page, log + FIRST_RECORD, log + LOG_HEADER_BYTES)?;
    set(page, log + LOG_FLAGS, 0)
}

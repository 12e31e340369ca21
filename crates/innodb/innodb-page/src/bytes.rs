//! Offsets on a page. An access beyond its end is an error.

use std::ops::Range;

use crate::page::{Malformed, PAGE_BYTES, Page, PageId};

/// The error of such an access.
pub const OUTSIDE: Malformed = Malformed("it reaches beyond the page");
/// The end of the header that all pages have.
pub const HEADER_END: usize = 38;
/// The start of their trailer.
pub const TRAILER: usize = PAGE_BYTES - 8;
/// In the header: the page's number in its tablespace.
pub const BLOCK: usize = 4;
/// In the header: the pages to the left and to the right.
pub const NEIGHBOURS: usize = 8;
/// In the header: the end of the last mini-transaction that changed the page.
pub const LSN: Range<usize> = 16..24;
/// In the header: what kind of page it is.
pub const PAGE_TYPE: usize = 24;
/// In the header: the number of the tablespace.
pub const SPACE: usize = 34;

/// The LSN in a page's header; `None` if the bytes are too few.
pub fn lsn(page: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(page.get(LSN)?.try_into().ok()?))
}

/// Notes that a mini-transaction which ends at `lsn` has changed the page.
#[inline]
pub fn set_lsn(page: &mut Page, lsn: u64) {
    page[LSN].copy_from_slice(&lsn.to_be_bytes());
}

/// The number of a page's tablespace; `None` if the bytes are too few.
pub fn space(page: &[u8]) -> Option<u32> {
    Some(u32::from_be_bytes(*page.get(SPACE..)?.first_chunk()?))
}

/// Leaves nothing on a page but its identity.
pub fn initialise(page: &mut Page, id: PageId) -> Result<(), Malformed> {
    page.fill(0);
    put(page, BLOCK, &id.block.to_be_bytes())?;
    put(page, SPACE, &id.space.to_be_bytes())
}

/// So many bytes from `at` on.
#[inline]
pub fn range(at: usize, length: usize) -> Result<Range<usize>, Malformed> {
    let end = at.checked_add(length).filter(|end| *end <= PAGE_BYTES);
    Ok(at..end.ok_or(OUTSIDE)?)
}

/// The place so many bytes before `at`.
#[inline]
pub fn before(at: usize, bytes_count: usize) -> Result<usize, Malformed> {
    at.checked_sub(bytes_count).ok_or(OUTSIDE)
}

/// Writes bytes.
#[inline]
pub fn put(page: &mut Page, at: usize, bytes: &[u8]) -> Result<(), Malformed> {
    page[range(at, bytes.len())?].copy_from_slice(bytes);
    Ok(())
}

/// Copies bytes within the page. The ranges may overlap.
#[inline]
pub fn copy(page: &mut Page, from: usize, to: usize, length: usize) -> Result<(), Malformed> {
    page.copy_within(range(from, length)?, range(to, length)?.start);
    Ok(())
}

/// The number in two bytes.
#[inline]
pub fn get(page: &Page, at: usize) -> Result<usize, Malformed> {
    let at = range(at, 2)?.start;
    Ok(u16::from_be_bytes([page[at], page[at + 1]]).into())
}

/// Writes the low two bytes of a number.
#[inline]
pub fn set(page: &mut Page, at: usize, number: usize) -> Result<(), Malformed> {
    put(page, at, &(number as u16).to_be_bytes())
}

/// Adds to the number in two bytes, which wraps around.
#[inline]
pub fn add(page: &mut Page, at: usize, amount: isize) -> Result<(), Malformed> {
    set(page, at, get(page, at)?.wrapping_add_signed(amount))
}

//! Places on a page. What lies beyond it is an error.

use std::ops::Range;

use innodb_log::Malformed;
use innodb_log::page::{PAGE_BYTES, Page};

pub(crate) const OUTSIDE: Malformed = Malformed("it reaches beyond the page");
/// Where the header that all pages have ends,
pub(crate) const HEADER_END: usize = 38;
/// and their trailer begins.
pub(crate) const TRAILER: usize = PAGE_BYTES - 8;
/// In that header: the pages to its left and right,
pub(crate) const NEIGHBOURS: usize = 8;
/// and what kind of page it is.
pub(crate) const PAGE_TYPE: usize = 24;

#[inline]
pub(crate) fn range(at: usize, length: usize) -> Result<Range<usize>, Malformed> {
    let end = at.checked_add(length).filter(|end| *end <= PAGE_BYTES);
    Ok(at..end.ok_or(OUTSIDE)?)
}

/// The place so many bytes before `at`.
#[inline]
pub(crate) fn before(at: usize, bytes_count: usize) -> Result<usize, Malformed> {
    at.checked_sub(bytes_count).ok_or(OUTSIDE)
}

#[inline]
pub(crate) fn put(page: &mut Page, at: usize, bytes: &[u8]) -> Result<(), Malformed> {
    page[range(at, bytes.len())?].copy_from_slice(bytes);
    Ok(())
}

#[inline]
pub(crate) fn copy(page: &mut Page, from: usize, to: usize, length: usize) -> Result<(), Malformed> {
    page.copy_within(range(from, length)?, range(to, length)?.start);
    Ok(())
}

/// The number in two bytes.
#[inline]
pub(crate) fn get(page: &Page, at: usize) -> Result<usize, Malformed> {
    let at = range(at, 2)?.start;
    Ok(u16::from_be_bytes([page[at], page[at + 1]]).into())
}

/// Writes the low two bytes of a number.
#[inline]
pub(crate) fn set(page: &mut Page, at: usize, number: usize) -> Result<(), Malformed> {
    put(page, at, &(number as u16).to_be_bytes())
}

/// Adds to the number in two bytes, which wraps around.
#[inline]
pub(crate) fn add(page: &mut Page, at: usize, amount: isize) -> Result<(), Malformed> {
    set(page, at, get(page, at)?.wrapping_add_signed(amount))
}

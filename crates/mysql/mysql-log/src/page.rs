//! What MySQL puts on a page when it writes it, and does not log.

use innodb_page::bytes::{BLOCK, HEADER_END, LSN, PAGE_TYPE, TRAILER};
use innodb_page::{PAGE_BYTES, Page};

/// Gives a page its checksums, and the low half of its LSN in its trailer. One that was never written stays zeros.
pub fn seal(page: &mut Page) {
    if *page == [0; PAGE_BYTES] {
        return;
    }
    let checksum = crc32c::crc32c(&page[BLOCK..PAGE_TYPE + 2]) ^ crc32c::crc32c(&page[HEADER_END..TRAILER]);
    for at in [0, TRAILER] {
        page[at..at + 4].copy_from_slice(&checksum.to_be_bytes());
    }
    page.copy_within(LSN.end - 4..LSN.end, TRAILER + 4);
}

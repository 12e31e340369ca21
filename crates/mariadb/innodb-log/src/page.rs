//! What InnoDB puts on a page when it writes it, and does not log.

use innodb_page::bytes::LSN;
pub use innodb_page::bytes::{lsn, set_lsn, space};
pub use innodb_page::{PAGE_BYTES, Page};

/// In the flags on a tablespace's first page.
const FLAGS_END: usize = 58;
const HAS_FULL_CRC32: u8 = 0x10;

/// Whether the tablespace with this first page has pages of full length with the trailer of `full_crc32`.
pub fn is_usual_tablespace(first: &Page) -> bool {
    first[FLAGS_END - 1] & HAS_FULL_CRC32 != 0
}

/// Whether InnoDB has compressed a page in order to write it (`PAGE_COMPRESSED`).
pub fn is_compressed(written: &[u8]) -> bool {
    written.get(LSN.end).is_some_and(|page_type| page_type & 0x80 != 0)
}

/// Gives a page the trailer of `full_crc32`: the low half of its LSN, and a checksum. One that was never written stays zeros.
pub fn seal(page: &mut Page) {
    if lsn(page) == Some(0) {
        return;
    }
    page.copy_within(LSN.end - 4..LSN.end, PAGE_BYTES - 8);
    let checksum = crc32c::crc32c(&page[..PAGE_BYTES - 4]);
    page[PAGE_BYTES - 4..].copy_from_slice(&checksum.to_be_bytes());
}

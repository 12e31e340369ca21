//! A record that is nothing but a page: `log_newpage` in `access/transam/xloginsert.c`.

use units::{Lsn, PAGE_BYTES, PageKey};

use crate::layout::write_header;
use crate::record::{BLOCK_HAS_IMAGE, IMAGE_APPLY, IMAGE_HAS_HOLE, RECORD_HEADER_BYTES};
use crate::resource_manager;

/// `XLOG_FPI`.
const FULL_PAGE_IMAGE: u8 = 0xB0;

/// The record, without the longest run of zeros of the page. `previous` is where the record before it begins.
pub fn encode_page_image(previous: Lsn, key: PageKey, page: &[u8; PAGE_BYTES]) -> Vec<u8> {
    let hole = longest_zeros(page);
    let image_bytes = (PAGE_BYTES - hole.len()) as u16;
    let mut record = vec![0; RECORD_HEADER_BYTES];
    // XLogRecordBlockHeader, XLogRecordBlockImageHeader, the relation, the block.
    record.extend([0, key.fork.fork | BLOCK_HAS_IMAGE, 0, 0]);
    record.extend(image_bytes.to_le_bytes());
    record.extend((hole.start as u16).to_le_bytes());
    record.push(IMAGE_APPLY | if hole.is_empty() { 0 } else { IMAGE_HAS_HOLE });
    let relation = key.fork.relation;
    for number in [relation.tablespace, relation.database, relation.relation, key.block] {
        record.extend(number.to_le_bytes());
    }
    record.extend_from_slice(&page[..hole.start]);
    record.extend_from_slice(&page[hole.end..]);
    write_header(&mut record, resource_manager::XLOG, FULL_PAGE_IMAGE, 0, previous);
    record
}

/// Not at the page's beginning: there PostgreSQL takes no hole. Empty, at 0, if there are no zeros.
fn longest_zeros(page: &[u8; PAGE_BYTES]) -> std::ops::Range<usize> {
    let mut longest = 0..0;
    let mut start = 1;
    // The end of the page ends a run, too.
    for (at, byte) in page.iter().chain(&[1]).enumerate().skip(1) {
        if *byte != 0 {
            if longest.len() < at - start {
                longest = start..at;
            }
            start = at + 1;
        }
    }
    longest
}

#[cfg(test)]
mod tests {
    use units::{RelationKey, fork};

    use super::*;
    use crate::DecodedRecord;

    #[test]
    fn a_page_comes_back_whatever_is_zero_in_it() {
        let relation = RelationKey {
            tablespace: 1663,
            database: 5,
            relation: 16384,
        };
        let key = relation.fork(fork::FREE_SPACE).page(70_000);
        for (filled, record_bytes) in [
            (0..PAGE_BYTES, 8192),
            (0..0, 1),
            (0..1, 1),
            (100..200, 200),
            (8000..8192, 193),
            (1..8191, 8191),
        ] {
            let mut page = [0; PAGE_BYTES];
            page[filled.clone()].fill(7);
            let previous = Lsn::from_raw(4711);
            let bytes = encode_page_image(previous, key, &page);
            let record = DecodedRecord::decode(&bytes).expect("a record");
            assert_eq!(
                (record.header.previous, record.header.checksum),
                (previous, crate::record_checksum(&bytes))
            );
            assert_eq!(record.kind().expect("a kind").to_string(), "XLOG/FPI");
            let block = record.block(0).expect("its page");
            let image = block.image.expect("its image");
            assert_eq!(
                (block.key, image.apply, image.bytes.len()),
                (key, true, record_bytes),
                "{filled:?}"
            );
            let (before, after) = image.bytes.split_at(usize::from(image.hole_offset));
            let again = [before, &vec![0; usize::from(image.hole_bytes)], after].concat();
            assert!(again == page, "{filled:?}");
        }
    }
}

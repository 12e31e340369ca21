//! A record that is nothing but a page: `log_newpage` in `access/transam/xloginsert.c`.

use std::ops::Range;

use units::{Lsn, PAGE_BYTES, PageKey};

use crate::layout::write_header;
use crate::record::{
    BLOCK_HAS_IMAGE, IMAGE_APPLY, IMAGE_HAS_HOLE, IMAGE_LZ4, IMAGE_PGLZ, IMAGE_ZSTD, RECORD_HEADER_BYTES,
};
use crate::{BlockImage, Compression, DecodedRecord, RecordHeader, resource_manager, set_major};

/// `XLOG_FPI`.
const FULL_PAGE_IMAGE: u8 = 0xB0;
/// The most that stands between the fixed header and a single image.
const BLOCK_HEADERS_BYTES_MAX: usize = 27;

/// The record, without the longest run of zeros of the page. `previous` is where the record before it begins.
pub fn encode_page_image(previous: Lsn, key: PageKey, page: &[u8; PAGE_BYTES]) -> Vec<u8> {
    let hole = longest_zeros(page);
    let image = BlockImage {
        bytes: &[&page[..hole.start], &page[hole.end..]].concat(),
        compression: Compression::None,
        hole_offset: hole.start as u16,
        hole_bytes: hole.len() as u16,
        apply: true,
    };
    encode(previous, key, &image)
}

/// If `record` consists of images: a record that ends with this page's image, and the place of that image in `record`. Index builds log 32
/// pages at once (`log_newpages`), and from PostgreSQL 17 on so does every rewrite of a table.
pub fn extract_page_image(record: &[u8], key: PageKey) -> Option<(Vec<u8>, Range<usize>)> {
    let header = RecordHeader::decode(record)?;
    if (header.resource_manager, header.operation()) != (resource_manager::XLOG, FULL_PAGE_IMAGE) {
        return None;
    }
    let block = DecodedRecord::decode(record)
        .ok()?
        .blocks()
        .find(|block| block.key == key)?;
    let image = block.image.filter(|image| image.apply)?;
    let mut single = encode(header.previous, key, &image);
    set_major(&mut single, header.major);
    let start = image.bytes.as_ptr().addr().checked_sub(record.as_ptr().addr())?;
    Some((single, start..start + image.bytes.len()))
}

fn encode(previous: Lsn, key: PageKey, image: &BlockImage<'_>) -> Vec<u8> {
    let hole = if image.hole_bytes == 0 { 0 } else { IMAGE_HAS_HOLE };
    let compression = match image.compression {
        Compression::None => 0,
        Compression::Pglz => IMAGE_PGLZ,
        Compression::Lz4 => IMAGE_LZ4,
        Compression::Zstd => IMAGE_ZSTD,
    };
    let mut record = Vec::with_capacity(RECORD_HEADER_BYTES + BLOCK_HEADERS_BYTES_MAX + image.bytes.len());
    record.resize(RECORD_HEADER_BYTES, 0);
    // XLogRecordBlockHeader, XLogRecordBlockImageHeader, XLogRecordBlockCompressHeader, the relation, the block.
    record.extend([0, key.fork.fork | BLOCK_HAS_IMAGE, 0, 0]);
    record.extend((image.bytes.len() as u16).to_le_bytes());
    record.extend(image.hole_offset.to_le_bytes());
    record.push(IMAGE_APPLY | hole | compression);
    if hole != 0 && compression != 0 {
        record.extend(image.hole_bytes.to_le_bytes());
    }
    let relation = key.fork.relation;
    for number in [relation.tablespace, relation.database, relation.relation, key.block] {
        record.extend(number.to_le_bytes());
    }
    record.extend_from_slice(image.bytes);
    write_header(&mut record, resource_manager::XLOG, FULL_PAGE_IMAGE, 0, previous);
    record
}

/// Not at the page's beginning: there PostgreSQL takes no hole. Empty, at 0, if there are no zeros.
fn longest_zeros(page: &[u8; PAGE_BYTES]) -> Range<usize> {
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

    #[test]
    fn an_extracted_image_keeps_its_compression_its_hole_and_its_version() {
        let key = RelationKey {
            tablespace: 1663,
            database: 5,
            relation: 16384,
        }
        .fork(fork::INIT)
        .page(3);
        for compression in [Compression::Pglz, Compression::Lz4, Compression::Zstd] {
            for (hole_offset, hole_bytes) in [(0, 0), (40, 900)] {
                let image = BlockImage {
                    bytes: b"compressed",
                    compression,
                    hole_offset,
                    hole_bytes,
                    apply: true,
                };
                let mut record = encode(Lsn::ZERO, key, &image);
                set_major(&mut record, crate::Major::V17);
                let block = DecodedRecord::decode(&record).expect("a record").block(0);
                assert_eq!(block.and_then(|block| block.image), Some(image));
                assert_eq!(extract_page_image(&record, key.fork.page(4)), None);
                let place = record.len() - image.bytes.len()..record.len();
                assert_eq!(extract_page_image(&record, key), Some((record, place)));
            }
        }
    }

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

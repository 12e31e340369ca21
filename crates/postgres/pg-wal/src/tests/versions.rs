//! The version byte, and the conflicts of each version. The samples of `pg-redo` have the real records.

use units::Lsn;

use super::FILE;
use crate::Major::{self, V15, V16, V17, V18};
use crate::record::VERSION_AT;
use crate::resource_manager::{BTREE, HEAP, HEAP2, LOGICAL_MESSAGE};
use crate::{
    DecodeError, DecodedRecord, PageWriter, RecordHeader, SideEffect, StreamDecoder, StreamError, clear_major,
    encode_record, link_record, record_checksum, set_major,
};

fn original() -> Vec<u8> {
    encode_record(LOGICAL_MESSAGE, 0, 5, Lsn::ZERO, &[7; 100])
}

fn is_intact(record: &[u8]) -> bool {
    RecordHeader::decode(record).is_some_and(|header| header.checksum == record_checksum(record))
}

fn read(major: Major, start: Lsn, log: &[u8]) -> Result<Vec<u8>, StreamError> {
    let mut decoder = StreamDecoder::new(major, start, None, FILE);
    decoder.push(start, log)?;
    Ok(decoder.next_record()?.expect("a whole record").bytes.to_vec())
}

#[test]
fn the_checksum_covers_the_version_and_keeps_showing_damage() {
    for major in Major::ALL {
        let mut stored = original();
        set_major(&mut stored, major);
        assert!(is_intact(&stored));
        assert_eq!(stored == original(), major == V15);
        for bit in 0..8 * stored.len() {
            let mut damaged = stored.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(!is_intact(&damaged), "bit {bit}");
            clear_major(&mut damaged);
            assert!(!is_intact(&damaged), "bit {bit}");
        }
        clear_major(&mut stored);
        assert_eq!(stored, original());
    }
}

#[test]
fn postgresql_gets_the_original_also_if_a_page_ends_inside_the_header() {
    for (major, other) in [(V15, V16), (V16, V17), (V17, V18), (V18, V15)] {
        for start in [8, 16, 24, 32].map(|before| Lsn::from_raw(2 * FILE - before)) {
            let written = |record: &[u8]| {
                let mut writer = PageWriter::new(major, start, 1, 77, FILE, &[]);
                writer.append(start, record).unwrap();
                writer.into_bytes()
            };
            let log = written(&original());
            let stored = read(major, start, &log).unwrap();
            assert_eq!(DecodedRecord::decode(&stored).unwrap().header.major, major);
            assert_eq!(written(&stored), log);
            assert!(matches!(read(other, start, &log), Err(StreamError::PageHeader { .. })));
        }
    }
}

#[test]
fn a_server_cannot_choose_the_version_and_an_unknown_one_is_named() {
    let mut record = original();
    for byte in [17, 19] {
        record[VERSION_AT] = byte;
        link_record(&mut record, Lsn::ZERO);
        assert!(matches!(
            read(V17, Lsn::from_raw(FILE + 40), &record),
            Err(StreamError::Record { .. })
        ));
    }
    assert_eq!(
        DecodedRecord::decode(&record).err(),
        Some(DecodeError::UnknownMajor(19))
    );
}

#[test]
fn each_version_has_its_own_conflicts() {
    let conflict = |transaction, is_catalog| SideEffect::Conflict {
        transaction,
        is_catalog,
    };
    for (major, manager, info, data, expected) in [
        (V15, HEAP2, 0x30, &[9, 0, 0, 0, 1, 0][..], conflict(8, false)),
        (V16, HEAP2, 0x30, &[9, 0, 0, 0, 1, 0, 1], conflict(9, true)),
        (V16, HEAP2, 0x20, &[1, 0], SideEffect::None),
        (V17, HEAP2, 0x20, &[0xFF, 0b1010, 9, 0, 0, 0], conflict(9, true)),
        (V17, HEAP2, 0x10, &[0xFF, 0x44], SideEffect::None),
        (V17, HEAP2, 0x40, &[9, 0, 0, 0, 0b011], conflict(9, false)),
        (V15, BTREE, 0x70, &[9, 0, 0, 0, 1, 0, 0, 0], conflict(9, false)),
        (V18, BTREE, 0x70, &[9, 0, 0, 0, 1, 0, 0, 0], SideEffect::Other),
        (V18, HEAP, 0x70, &[0; 20], SideEffect::Other),
    ] {
        assert_eq!(
            SideEffect::of(major, manager, info, data),
            expected,
            "{major} {manager} {info:#x}"
        );
    }
}

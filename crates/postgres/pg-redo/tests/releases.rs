//! Decoding, the layout check and redo on records of releases that need not be installed.
//!
//! `tests/oracle/src/samples.rs` writes the samples and describes their format.

use std::collections::BTreeSet;
use std::io::Read;

use engine::{Engine, Touch};
use pg_redo::mask::mask;
use pg_redo::{Deviation, Major, PostgreSql, UnknownLayout, after_image, check_layout};
use pg_wal::data::hash::HashRecord;
use pg_wal::resource_manager::{HEAP, HEAP2};
use pg_wal::{
    DecodedRecord, Marks, RECORD_HEADER_BYTES, RecordHeader, kinds, record_checksum, set_major, state_changes,
};
use units::{Lsn, PAGE_BYTES, Page, fork};

const RELEASES: [(&str, Major); 4] = [
    ("16.14", Major::V16),
    ("17.10", Major::V17),
    ("17.12", Major::V17),
    ("18.6", Major::V18),
];
/// The engine of an upgraded volume, which has to apply the records of all of them.
const ENGINE: PostgreSql = PostgreSql(Major::V18);

#[derive(Clone)]
struct Sample {
    end: Lsn,
    bytes: Vec<u8>,
    /// The earlier version of each page that it refers to.
    pages: Vec<Page>,
}

impl Sample {
    fn record(&self) -> DecodedRecord<'_> {
        DecodedRecord::decode(&self.bytes).expect("a record")
    }

    fn kind(&self) -> String {
        self.record().kind().expect("a known kind").to_string()
    }

    /// The page of this block reference after redo.
    fn redone(&self, id: u8) -> Page {
        let mut blocks = self.record().blocks().zip(&self.pages);
        let (block, before) = blocks.find(|(block, _)| block.id == id).expect("such a reference");
        let mut page = before.clone();
        ENGINE.apply(&self.bytes, self.end, block.key, &mut page).expect("redo");
        page
    }

    fn sets_lsn(&self, id: u8) -> bool {
        self.redone(id).bytes()[..8] == self.end.raw().rotate_left(32).to_le_bytes()
    }

    fn as_of(&self, major: Major) -> Sample {
        let mut sample = self.clone();
        set_major(&mut sample.bytes, major);
        sample
    }
}

fn samples(release: &str) -> Vec<Sample> {
    let file = std::fs::read(format!("{}/samples/{release}.zst", env!("CARGO_MANIFEST_DIR"))).expect("the samples");
    let mut bytes = Vec::new();
    let mut decoder = ruzstd::decoding::StreamingDecoder::new(&file[..]).expect("a frame");
    decoder.read_to_end(&mut bytes).expect("its content");
    let (mut rest, mut samples) = (&bytes[..], Vec::new());
    while let Some((end, more)) = rest.split_first_chunk() {
        let (record, more) = more.split_at(RecordHeader::decode(more).expect("a header").total_bytes as usize);
        let (pages, more) =
            more.split_at(PAGE_BYTES * DecodedRecord::decode(record).expect("a record").blocks().count());
        samples.push(Sample {
            end: Lsn::from_raw(u64::from_le_bytes(*end)),
            bytes: record.to_vec(),
            pages: pages.chunks(PAGE_BYTES).filter_map(Page::from_bytes).collect(),
        });
        rest = more;
    }
    samples
}

fn sample(release: &str, kind: &str) -> Sample {
    samples(release)
        .into_iter()
        .find(|sample| sample.kind() == kind)
        .expect("a sample of the kind")
}

#[test]
fn every_kind_is_accepted_and_makes_the_pages_that_postgresql_made() {
    for (release, major) in RELEASES {
        let mut unseen: BTreeSet<String> = kinds(major).map(|kind| kind.to_string()).collect();
        for sample in samples(release) {
            let (record, kind) = (sample.record(), sample.kind());
            unseen.remove(&kind);
            assert_eq!(
                (record.header.major, record.header.checksum),
                (major, record_checksum(&sample.bytes))
            );
            assert_eq!(check_layout(&record), Ok(()), "{release}");
            ENGINE
                .touches(&sample.bytes, sample.end, &mut Vec::new())
                .expect("its pages");
            state_changes(&record, &mut Vec::new()).expect("its changes");
            Marks::default()
                .advance(&record, Lsn::ZERO, sample.end)
                .expect("its counters");
            // The server does not lock the bucket's first page for this record.
            for block in record
                .blocks()
                .filter(|block| (kind.as_str(), block.id) != ("Hash/DELETE", 0))
            {
                let mut ours = sample.redone(block.id);
                let Some(mut theirs) = after_image(&record, sample.end, &block).expect("an image") else {
                    continue;
                };
                for page in [&mut ours, &mut theirs] {
                    match block.key.fork.fork {
                        fork::VISIBILITY => page.bytes_mut()[..10].fill(0),
                        _ => mask(page, block.key.block, record.header.resource_manager),
                    }
                }
                assert!(ours == theirs, "{release} {kind}, block {}", block.id);
            }
        }
        assert_eq!(
            Vec::from_iter(unseen),
            ["Heap/HOT_UPDATE+INIT", "XLOG/NOOP"],
            "{release}"
        );
    }
}

#[test]
fn a_reference_to_the_visibility_map_gives_it_the_records_lsn() {
    for (release, has_references) in [("16.14", false), ("17.10", false), ("17.12", true), ("18.6", true)] {
        let mut ids = BTreeSet::new();
        for sample in samples(release) {
            let record = sample.record();
            let is_heap = matches!(record.header.resource_manager, HEAP | HEAP2);
            for map in record
                .blocks()
                .skip(1)
                .filter(|block| is_heap && block.key.fork.fork == fork::VISIBILITY)
            {
                assert!(sample.sets_lsn(map.id), "{release} {}", sample.kind());
                let mut touches = Vec::new();
                ENGINE
                    .touches(&sample.bytes, sample.end, &mut touches)
                    .expect("its pages");
                touches.retain(|touch| matches!(touch, Touch::Page { key, .. } if *key == map.key));
                assert_eq!(touches.len(), 1);
                ids.insert(map.id);
            }
        }
        assert_eq!(ids.len(), if has_references { 3 } else { 0 }, "{release}");
    }
}

/// The comparison with after-images masks both the LSN and the vacuum cycle.
#[test]
fn redo_follows_the_version_where_masks_hide_the_difference() {
    let mut vacuum = sample("18.6", "Btree/VACUUM");
    vacuum.pages[0].bytes_mut()[PAGE_BYTES - 2] = 7;
    let cycles = Major::ALL.map(|major| vacuum.as_of(major).redone(0).bytes()[PAGE_BYTES - 2]);
    assert_eq!(cycles, [7, 7, 7, 0]);

    let mut squeeze = sample("16.14", "Hash/SQUEEZE_PAGE");
    let counts_at = squeeze.bytes.len() - 4;
    squeeze.bytes[counts_at..].fill(0);
    assert!(matches!(HashRecord::decode(&squeeze.record()), Ok(HashRecord::Squeeze(squeeze)) if squeeze.count == 0));
    assert_eq!(
        Major::ALL.map(|major| squeeze.as_of(major).sets_lsn(1)),
        [true, true, false, false]
    );
}

/// These are real changes of layouts. The check would have refused each of them if a minor release had made it.
#[test]
fn the_changes_between_major_versions_are_detected() {
    for (release, earlier, kinds) in [
        (
            "16.14",
            Major::V15,
            "Heap2/PRUNE Heap2/FREEZE_PAGE Btree/DELETE Gist/DELETE SPGist/VACUUM_REDIRECT",
        ),
        (
            "17.10",
            Major::V16,
            "Heap2/PRUNE_ON_ACCESS Heap2/PRUNE_VACUUM_SCAN Heap2/PRUNE_VACUUM_CLEANUP",
        ),
        (
            "17.10",
            Major::V16,
            "CLOG/TRUNCATE CommitTs/TRUNCATE MultiXact/ZERO_OFF_PAGE XLOG/CHECKPOINT_REDO",
        ),
        ("18.6", Major::V17, "Heap/INPLACE"),
    ] {
        for kind in kinds.split(' ') {
            assert!(
                check_layout(&sample(release, kind).as_of(earlier).record()).is_err(),
                "{kind}"
            );
        }
    }
}

#[test]
fn another_flag_reference_or_fork_is_named() {
    let insert = sample("17.10", "Heap/INSERT");
    for (at, bits, expected) in [
        (16, 0x04, Deviation::Flags(0x04)),
        (insert.bytes.len() - 1, 0x80, Deviation::Flags(0x80)),
        (RECORD_HEADER_BYTES, 5, Deviation::MissingBlock(0)),
        (RECORD_HEADER_BYTES + 1, fork::FREE_SPACE, Deviation::UnexpectedBlock(0)),
        (RECORD_HEADER_BYTES + 1, 0x40, Deviation::BlockContents(0)),
    ] {
        let mut changed = insert.clone();
        changed.bytes[at] |= bits;
        let record = changed.record();
        assert_eq!(
            check_layout(&record),
            Err(UnknownLayout::Deviation(record.kind().expect("a kind"), expected))
        );
    }
}

#[test]
fn damaged_records_give_a_page_or_an_error() {
    for sample in [samples("16.14"), samples("18.6")].concat() {
        // The main data, and the data of the last block.
        for at in (RECORD_HEADER_BYTES..sample.bytes.len()).rev().take(48) {
            for change in [0x01, 0x10, 0xFF] {
                let mut bytes = sample.bytes.clone();
                bytes[at] ^= change;
                let _ = DecodedRecord::decode(&bytes).map(|record| check_layout(&record));
                for (block, page) in sample.record().blocks().zip(&sample.pages) {
                    let _ = ENGINE.apply(&bytes, sample.end, block.key, &mut page.clone());
                }
            }
        }
    }
}

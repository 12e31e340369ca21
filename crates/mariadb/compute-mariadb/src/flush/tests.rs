use std::collections::BTreeMap;

use engine::{Engine, Touch};
use innodb_log::page::PAGE_BYTES;
use innodb_redo::MariaDb;
use units::PageKey;
use wire_format::Item;

use super::*;

const PAGE: u64 = PAGE_BYTES as u64;
const INNODB_LSN: u64 = 20_000;

/// A builder, and the pages that its flushes make.
struct Volume {
    flushes: MariadbFlushes,
    pages: BTreeMap<PageKey, Vec<u8>>,
}

impl Volume {
    fn new() -> Volume {
        Volume {
            flushes: MariadbFlushes::new(Default::default(), (Lsn::from_raw(100), INNODB_LSN), None),
            pages: BTreeMap::new(),
        }
    }

    /// One flush, redone as a storage node does it.
    fn ship(&mut self, changes: &[Change<'_>]) -> Result<(), FlushError> {
        changes.iter().try_for_each(|change| self.flushes.push(*change))?;
        for item in self.flushes.take(0).into_iter().flat_map(|flush| flush.lead.items) {
            let Item::Record { end, bytes } = item else {
                panic!("{item:?}")
            };
            let mut touches = Vec::new();
            MariaDb(units::EngineId::MARIADB_10_11)
                .touches(&bytes, end, &mut touches)
                .unwrap();
            match touches[..] {
                [Touch::Page { key, .. }] => {
                    let page = self.pages.entry(key).or_insert_with(|| vec![0; PAGE_BYTES]);
                    MariaDb(units::EngineId::MARIADB_10_11)
                        .apply(&bytes, end, key, page)
                        .unwrap();
                }
                [Touch::Truncate { fork, from_block }] => {
                    self.pages.retain(|key, _| key.fork != fork || key.block < from_block);
                }
                _ => assert_eq!(touches, []),
            }
        }
        Ok(())
    }

    fn log(&mut self, records: &[u8]) -> Result<(), FlushError> {
        let (start, mut log) = (self.flushes.builder.innodb_lsn, records.to_vec());
        MiniTransaction::seal(&mut log, 0, 1);
        self.ship(&[Change::Log { start, log: &log }])
    }

    /// What the next writer epoch would find in a file.
    fn read(&self, path: &[u8]) -> Option<Vec<u8>> {
        let directory = Directory::of(self.flushes.builder.catalog().read().blobs()).unwrap();
        let file = directory.find(path)?;
        let page = |block| self.pages.get(&file.fork().page(block)).cloned();
        let bytes = (0..).flat_map(|block| page(block).unwrap_or(vec![0; PAGE_BYTES]));
        Some(bytes.take(directory.entries()[&file].length as usize).collect())
    }
}

/// Draws numbers below a limit, from a fixed seed.
fn random() -> impl FnMut(usize) -> usize {
    let mut state = 1_u64;
    move |limit| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) as usize % limit
    }
}

#[test]
fn a_plain_file_reads_as_on_a_disk_after_any_writes_and_cuts() {
    let (mut volume, mut model, handle) = (Volume::new(), Vec::new(), 9);
    volume.ship(&[Change::Opened { handle, path: b"t.MYD" }]).unwrap();
    let mut random = random();
    let mut below = |limit| random(limit) / 1024 * 1024;
    for round in 1..=250 {
        let (at, bytes) = (below(4 * PAGE_BYTES), &vec![round; below(2 * PAGE_BYTES)]);
        let (offset, length) = (at as u64, at as u64);
        if round % 3 == 0 {
            model.resize(at, 0);
            volume.ship(&[Change::Resized { handle, length }]).unwrap();
        } else {
            model.resize(model.len().max(at + bytes.len()), 0);
            model[at..][..bytes.len()].copy_from_slice(bytes);
            volume.ship(&[Change::Written { handle, offset, bytes }]).unwrap();
        }
        assert!(volume.read(b"t.MYD").as_ref() == Some(&model), "round {round}");
    }
    let (offset, bytes) = (0, &b"it is still open"[..]);
    let changes = [
        Change::Removed { path: b"t.MYD" },
        Change::Written { handle, offset, bytes },
    ];
    volume.ship(&changes).unwrap();
    assert_eq!((volume.read(b"t.MYD"), volume.pages.len()), (None, 0));
    assert_eq!(volume.flushes.builder.catalog().read().blocks(), 0);
}

#[test]
fn a_tablespace_takes_pages_from_its_first_record_to_the_one_that_deletes_it() {
    let (mut volume, handle, path) = (Volume::new(), 9, &b"a/t.ibd"[..]);
    volume.log(b"\x8b\x07\x00./a/t.ibd\x12\x07\x00").unwrap();
    assert_eq!((volume.read(path), volume.pages.len()), (None, 1));
    let length = 4 * PAGE;
    volume.ship(&[Change::Opened { handle, path }]).unwrap();
    let file = volume.read(path).unwrap();
    assert_eq!((file.len() as u64, innodb_log::page::space(&file)), (length, Some(7)));
    assert_eq!(innodb_log::page::lsn(&file), Some(volume.flushes.builder.innodb_lsn));
    volume.log(b"\x9b\x07\x00./a/t.ibd").unwrap();
    volume.log(&[0x12, 7, 1]).unwrap();
    assert_eq!((volume.read(path), volume.pages.len()), (None, 0));
}

#[test]
fn merged_redo_makes_the_same_pages_as_a_flush_for_each_mini_transaction() {
    let (mut merged, mut separate, handle, path) = (Volume::new(), Volume::new(), 9, &b"a/t.ibd"[..]);
    for volume in [&mut merged, &mut separate] {
        volume.log(b"\x8b\x07\x00./a/t.ibd\x12\x07\x00").unwrap();
        volume.ship(&[Change::Opened { handle, path }]).unwrap();
    }
    let (mut random, mut blocks) = (random(), 4);
    let mut below = |limit: u8| random(limit.into()) as u8;
    for step in 0..20_000 {
        let (start, mut log) = (merged.flushes.builder.innodb_lsn, Vec::new());
        for _ in 0..=below(3) {
            let (block, at, byte) = (below(blocks), 40 + below(40), below(255));
            // These are FREE_PAGE, INIT_PAGE, MEMMOVE, and a WRITE with a second one at a relative offset.
            match below(30) {
                0 => log.extend([0x02, 7, block]),
                1 => log.extend([0x12, 7, block]),
                2..10 => log.extend([0x55, 7, block, at, 4, below(20)]),
                _ => log.extend([0x34, 7, block, at, byte, 0xb2, below(9), !byte]),
            }
        }
        MiniTransaction::seal(&mut log, 0, 1);
        let mut change = Change::Log { start, log: &log };
        if below(50) == 0 {
            blocks = 4 + below(5);
            let length = u64::from(blocks) * PAGE;
            change = Change::Resized { handle, length };
        }
        separate.ship(&[change]).unwrap();
        merged.flushes.push(change).unwrap();
        if below(40) == 0 {
            merged.ship(&[]).unwrap();
            assert!(merged.pages == separate.pages, "step {step}");
        }
    }
}

#[test]
fn the_pages_of_a_tablespace_that_never_got_its_file_go() {
    let mut volume = Volume::new();
    volume.log(b"\x8b\x07\x00./a/t.ibd\x12\x07\x00").unwrap();
    volume.flushes.remove_unborn();
    volume.ship(&[]).unwrap();
    assert_eq!(
        (volume.flushes.builder.catalog().read().blocks(), volume.pages.len()),
        (0, 0)
    );
}

#[test]
fn what_cannot_be_kept_is_an_error() {
    assert!(matches!(
        Volume::new().log(&[0x12, 7, 0]),
        Err(FlushError::UnknownPage(_))
    ));
    assert!(matches!(
        Volume::new().log(&[0x62, 7, 0]),
        Err(FlushError::Log(INNODB_LSN, _))
    ));
    assert!(matches!(
        Volume::new().log(b"\x84\x07\x00/t"),
        Err(FlushError::Outside(_))
    ));
    let ship = |change| Volume::new().ship(&[change]).unwrap_err();
    let log = |start| Change::Log { start, log: &[0x12, 7] };
    assert!(matches!(ship(log(INNODB_LSN - 1)), FlushError::Hole { .. }));
    assert!(matches!(ship(log(INNODB_LSN)), FlushError::Log(..)));
    assert!(matches!(
        ship(Change::Resized { handle: 3, length: 0 }),
        FlushError::UnknownHandle
    ));
}

//! MariaDB: InnoDB's log and its redo, and the messages of the library.

use compute_innodb::binlog::Splitter;
use engine::Engine;
use innodb_log::page::PAGE_BYTES;
use innodb_log::{BLOCK_BYTES, LogFile, MiniTransaction, RECORDS_OFFSET, Tail, number};
use innodb_messages::{Answer, Change, Need, Question, split_frame};
use innodb_redo::{Cutter, MariaDb, dictionary};
use innodb_volume::{FileId, VolumeRecord};
use units::Lsn;

use crate::input::Input;

const FIRST_LSN: u64 = 20_000;

/// Mini-transactions behind their lengths, all for one page, which they may damage for those that follow. Answers how many were applied.
pub(crate) fn redo(data: &[u8]) -> usize {
    let (mut input, mut cutter, mut page, mut applied_count) =
        (Input::new(data), Cutter::default(), [0; PAGE_BYTES], 0);
    while !input.is_empty() {
        let records = input.part();
        drop(MariaDb(units::EngineId::MARIADB_10_11).touches(records, Lsn::ZERO, &mut Vec::new()));
        if cutter.read(records, |_, _| ()).is_err() {
            continue;
        }
        let applied = cutter.cut(records, FIRST_LSN, |redo| {
            let (id, record, mut bytes) = (redo.id, VolumeRecord::Redo(redo), Vec::new());
            record.encode(&mut bytes);
            assert_eq!(VolumeRecord::decode::<MariaDb>(&bytes), Ok(record));
            MariaDb(units::EngineId::MARIADB_10_11).apply(&bytes, Lsn::ZERO, FileId::page_of(id), &mut page)
        });
        applied_count += usize::from(applied.is_ok());
    }
    let _ = dictionary::read(&page, &mut Vec::new());
    applied_count
}

/// Writes into a ring of four blocks: each is the number of its first block, that of further ones, and records, which are sealed.
pub(crate) fn tail(data: &[u8]) {
    let file = LogFile::new(FIRST_LSN, RECORDS_OFFSET + 4 * BLOCK_BYTES as u64).expect("a file that can be");
    let (mut input, mut tail) = (Input::new(data), Tail::of(file, FIRST_LSN + 16));
    while !input.is_empty() {
        let offset = RECORDS_OFFSET + u64::from(input.u8() % 5) * BLOCK_BYTES as u64;
        let (bytes_count, mut log) = ((1 + usize::from(input.u8() % 3)) * BLOCK_BYTES, input.part().to_vec());
        MiniTransaction::seal(&mut log, 0, input.u8() % 2);
        let before = tail.end();
        let copy = |from: usize, into: &mut Vec<u8>| {
            log.resize(bytes_count - from, 0);
            into.extend(log);
        };
        if let Ok(taken) = tail.take(offset, bytes_count, copy) {
            assert!(taken.start == before && taken.spent_bytes <= bytes_count);
        }
    }
}

/// Frames of any of the three kinds. What reads back is what was written.
pub(crate) fn messages(mut data: &[u8]) {
    mariadb_messages::accounts::OtherPasswords::parse(&String::from_utf8_lossy(data));
    while let Ok(Some((frame, rest))) = split_frame(data) {
        let mut again = Vec::new();
        if let Ok(change) = Change::decode(frame) {
            change.encode(&mut again);
            assert_eq!(Change::decode(&again[4..]), Ok(change));
        }
        let _ = (Question::decode(frame), Answer::decode(frame));
        data = rest;
    }
}

/// A record for page 3 of tablespace 5 behind its length: its first byte's high bits, numbers, and bytes.
fn record(first: u8, numbers: &[u32], bytes: &[u8]) -> Vec<u8> {
    let mut payload = vec![5, 3];
    numbers.iter().for_each(|one| number::put(*one, &mut payload));
    payload.extend(bytes);
    [&[payload.len() as u8 + 1, 0, first | payload.len() as u8][..], &payload].concat()
}

/// For each format of rows a page that gets forty, loses thirty and gets one more; and a page of undo.
pub(crate) fn redo_seeds() -> Vec<Vec<u8>> {
    let extended = |numbers: &[u32], bytes: &[u8]| record(0x20, numbers, bytes);
    let page = |begin: u32, insert: &[u32], delete: &[u32], reuse: &[u32], row: &[u8]| {
        let (inserts, deletes) = (extended(insert, row).repeat(40), extended(delete, &[]).repeat(30));
        // The first row is the heap's last: deletes go on behind it, and leave freed rows.
        [
            record(0x10, &[], &[]),
            extended(&[begin], &[]),
            inserts,
            deletes,
            extended(reuse, row),
        ]
        .concat()
    };
    let undo = [
        extended(&[2], &[]),
        extended(&[3], b"undo"),
        record(0x30, &[200], b"ab"),
        record(0x40, &[300, 9], b"ab"),
    ];
    vec![
        page(0, &[4, 0, 4, 0, 0], &[8, 31 + 39 * 11], &[5, 0, 4, 0, 0], b"\x04abcd"),
        page(
            1,
            &[6, 0, 0, 0, 0],
            &[9, 26 + 39 * 9, 0, 4],
            &[7, 0, 0, 0, 0, 0],
            b"abcd",
        ),
        [undo.concat(), record(0x50, &[400, 9, 199], &[])].concat(),
    ]
}

/// The groups of a binlog do not depend on how its bytes are divided.
pub(crate) fn binlog(data: &[u8]) {
    let mut splitter = Splitter::default();
    let parts = Result::<Vec<_>, _>::from_iter(data.chunks(7).map(|part| splitter.push(part)));
    assert_eq!(parts.map(|groups| groups.concat()), Splitter::default().push(data));
}

pub(crate) fn binlog_seed() -> Vec<u8> {
    let event = |kind, body: &[u8]| {
        [
            &[0; 4][..],
            &[kind, 0, 0, 0, 0, 23 + body.len() as u8],
            &[0; 9],
            body,
            &[0; 4],
        ]
        .concat()
    };
    let ddl = [&[0; 14][..], b"ALTER TABLE t ADD n INT DEFAULT 1"].concat();
    let events = [
        event(15, &[1]),
        event(162, &[1; 13]),
        event(2, &ddl),
        event(162, &[0; 13]),
        event(23, b"row"),
        event(16, &[0; 8]),
    ];
    [b"\xfebin".to_vec(), events.concat()].concat()
}

pub(crate) fn tail_seed() -> Vec<u8> {
    [&[0, 0][..], &record(0x30, &[200], b"ab"), &[1]].concat().repeat(3)
}

pub(crate) fn messages_seed() -> Vec<u8> {
    let (mut frames, path) = (Vec::new(), &b"shop/t.frm"[..]);
    Change::Opened { handle: 9, path }.encode(&mut frames);
    Change::Renamed { from: path, to: b"u" }.encode(&mut frames);
    Change::Log { start: 5, log: path }.encode(&mut frames);
    let need = Need::Bytes;
    Question::Prepare { after: 3, need, path }.encode(&mut frames);
    frames
}

#[cfg(test)]
mod tests {
    /// If the seeds did not fit their pages, little would be fuzzed.
    #[test]
    fn every_record_of_the_seeds_is_applied() {
        let applied: Vec<usize> = super::redo_seeds().iter().map(|seed| super::redo(seed)).collect();
        assert_eq!(applied, [73, 73, 5]);
    }
}

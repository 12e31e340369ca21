//! MySQL: its redo log, and what the records do to a page.

use engine::Engine;
use innodb_page::{PAGE_BYTES, PageId};
use innodb_volume::FileId;
use mysql_log::{BLOCK_BYTES, Block, Body, RecordType, Records, Tail};
use mysql_redo::MySql;
use units::Lsn;

use crate::input::{Input, part};

const FIRST_LSN: u64 = 8192;
const PAYLOAD_BYTES: usize = 496;

/// The payload of a log. Its mini-transactions do not depend on how it is written. Returns how many there are.
pub(crate) fn log(data: &[u8]) -> usize {
    let (lsns, payloads) = ((FIRST_LSN..).step_by(BLOCK_BYTES), data.chunks(PAYLOAD_BYTES));
    let blocks = Vec::from_iter(lsns.zip(payloads).map(|(lsn, payload)| Block { lsn, payload }.encode()));
    let ends = |blocks_in_write: usize| {
        let (mut tail, mut ends) = (Tail::at(FIRST_LSN), Vec::new());
        for write in blocks.chunks(blocks_in_write) {
            tail.push(write).expect("the blocks are consecutive");
            while let Ok(Some(mut next)) = tail.pop() {
                assert!(next.records.all(|record| record.is_ok()));
                ends.push(next.end);
            }
        }
        ends
    };
    let _ = Tail::at(FIRST_LSN).push(data.as_chunks().0);
    let found = ends(1);
    assert_eq!(found, ends(usize::MAX));
    found.len()
}

/// Records behind their lengths, all for one page, which they may damage for those that follow. Returns how many were applied.
pub(crate) fn redo(data: &[u8]) -> usize {
    let (mut input, mut page, mut applied_count) = (Input::new(data), [0; PAGE_BYTES], 0);
    while !input.is_empty() {
        let bytes = input.part();
        let key = FileId::page_of(PageId { space: 5, block: 3 });
        drop(MySql.apply(&[&[8, 0, 0, 0, 1], bytes].concat(), Lsn::ZERO, key, &mut page.clone()));
        drop(MySql.touches(bytes, Lsn::ZERO, &mut Vec::new()));
        for record in Records::of(bytes).flatten() {
            if let Body::Page(id, change) = record.body {
                applied_count += usize::from(mysql_redo::apply(id, change, &mut page).is_ok());
            }
        }
    }
    applied_count
}

pub(crate) fn log_seeds() -> Vec<Vec<u8>> {
    let others = vec![
        record(RecordType::CreateFile, &[b"\0\0\x40\x21\0\x06t.ibd\0"]),
        record(RecordType::RenameFile, &[b"\0\x06t.ibd\0\0\x06u.ibd\0"]),
        record(RecordType::ExtendFile, &[&[1; 16]]),
        record(RecordType::TableMetadata, &[&[2, 0xff, 1, 0x81, 0]]),
    ];
    Vec::from_iter(histories().into_iter().chain([others]).map(|records| records.concat()))
}

pub(crate) fn redo_seeds() -> Vec<Vec<u8>> {
    Vec::from_iter(
        histories()
            .iter()
            .map(|records| records.iter().flat_map(|record| part(record)).collect()),
    )
}

/// A mini-transaction of one record for page 3 of tablespace 5.
fn record(record_type: RecordType, parts: &[&[u8]]) -> Vec<u8> {
    [&[0x80 | record_type as u8, 5, 3][..], &parts.concat()].concat()
}

/// The records of a page with redundant rows, one with compact rows of version 1, and an undo page.
fn histories() -> [Vec<Vec<u8>>; 3] {
    let redundant = [&[18, 15, 8, 2][..], &[0, 0, 0, 9, 0, 0], b"abTRANSAROLLPTRxyz"].concat();
    let compact = [&[3, 0, 1][..], &[0x40, 0, 0, 0, 0], b"abTRANSAROLLPTRxyz"].concat();
    let versioned = [
        1, 3, 0, 4, 0, 1, 0x80, 2, 0x80, 6, 0x80, 7, 0, 0, 0, 1, 0, 3, 0x80, 3, 1,
    ];
    let undo = vec![
        record(RecordType::InitialisePage, &[]),
        record(RecordType::BeginUndoPage, &[&[1]]),
        record(RecordType::ReuseUndoLog, &[&[0; 5]]),
        record(RecordType::AppendUndo, &[b"\0\x04undo"]),
        record(RecordType::BeginUndoLog, &[&[1; 5]]),
        record(RecordType::EraseUndoEnd, &[]),
        record(RecordType::Write8, &[&[1, 0, 2, 0, 0, 0, 3]]),
    ];
    [
        index_page(RecordType::BeginRedundantPage, &[1, 0], (125, &redundant)),
        index_page(RecordType::BeginCompactPage, &versioned, (120, &compact)),
        undo,
    ]
}

/// A page whose heap begins at `heap` gets forty rows, changes one, and loses rows in each way. A row has 18 bytes of fields.
fn index_page(begin: RecordType, index: &[u8], (heap, row): (usize, &[u8])) -> Vec<Vec<u8>> {
    let header_bytes = row.len() - 18;
    let flags = if begin == RecordType::BeginCompactPage { 0x40 } else { 0 };
    let whole = [&[2 * row.len() as u8 + 1, flags, header_bytes as u8, 0][..], row].concat();
    let rows = [whole.clone(), [2, b'z'].repeat(39)].concat();
    let nth = |number: usize| ((heap + number * row.len() + header_bytes) as u16).to_be_bytes();
    let system_fields = [1; 13];
    vec![
        record(begin, &[]),
        record(
            RecordType::FillPage,
            &[index, &(rows.len() as u32).to_be_bytes(), &rows],
        ),
        record(
            RecordType::UpdateRow,
            &[index, &[0], &system_fields, &nth(9), b"\0\x01\x03\x03new"],
        ),
        record(RecordType::MarkClusteredRow, &[index, &[0, 1], &system_fields, &nth(9)]),
        record(RecordType::MarkSecondaryRow, &[&[0], &nth(9)]),
        record(RecordType::DeleteRow, &[index, &nth(9)]),
        record(RecordType::InsertRow, &[index, &nth(20), &whole]),
        record(RecordType::DeleteLastRows, &[index, &nth(30)]),
        record(RecordType::DeleteFirstRows, &[index, &nth(6)]),
        record(RecordType::ReorganizePage, &[index]),
    ]
}

#[cfg(test)]
mod tests {
    /// If the seeds did not fit their pages, little would be fuzzed.
    #[test]
    fn every_record_of_the_seeds_is_decoded_and_applied() {
        let decoded = Vec::from_iter(super::log_seeds().iter().map(|seed| super::log(seed)));
        let applied = Vec::from_iter(super::redo_seeds().iter().map(|seed| super::redo(seed)));
        assert_eq!((decoded, applied), (vec![10, 10, 7, 4], vec![10, 10, 7]));
    }
}

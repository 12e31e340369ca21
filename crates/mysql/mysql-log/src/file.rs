//! A file of the log: its header, its checkpoints, and the one that a server starts on.

use crate::block::{BLOCK_BYTES, Block, HEADER_BYTES, PAYLOAD_BYTES, lsn_after, payload_before, seal};

/// The folder of the log's files, below `innodb_log_group_home_dir`.
pub const FOLDER: &str = "#innodb_redo";
/// The header has four blocks, of which the second and the fourth are checkpoints.
pub const RECORDS_OFFSET: u64 = 4 * BLOCK_BYTES as u64;

const FORMAT: u32 = 6;
/// The files of one log have the same number here.
const LOG_ID: u32 = 1;
const CREATOR: &[u8] = b"MySQL 8.4.0";
/// Where a header has the LSN of its file's first block, and a checkpoint its own.
const LSN: std::ops::Range<usize> = 8..16;
/// In a header.
const FLAGS_END: usize = 52;
/// Where a block says at which offset its first mini-transaction begins.
const FIRST_START: std::ops::Range<usize> = 6..8;
/// A fresh file has at least this much room, and its length is a multiple of it. InnoDB gives later files its own length.
const ROOM_BYTES: u64 = 64 << 10;

/// The LSN of the checkpoint that these bytes at this offset are, if they are one.
pub fn checkpoint(offset: u64, bytes: &[u8]) -> Option<u64> {
    let is_checkpoint = [1, 3].map(|block| block * BLOCK_BYTES as u64).contains(&offset) && bytes.len() == BLOCK_BYTES;
    let lsn = u64::from_be_bytes(bytes.get(LSN)?.try_into().ok()?);
    (is_checkpoint && lsn != 0).then_some(lsn)
}

/// Whether the header of a file says that InnoDB changes pages without redo.
pub fn is_unlogged(header: &[u8]) -> bool {
    header.get(FLAGS_END - 1).is_some_and(|flags| flags & 1 != 0)
}

/// A log whose recovery changes no page.
pub struct FreshLog {
    /// The beginning of its only file. Zeros follow.
    pub bytes: Vec<u8>,
    /// The length of that file.
    pub file_bytes: u64,
    /// The LSN at which the server continues.
    pub end: u64,
}

impl FreshLog {
    /// The name of its file.
    pub const NAME: &str = "#ib_redo0";

    /// One that begins after this LSN, with a checkpoint and these mini-transactions.
    pub fn after(lsn: u64, records: &[u8]) -> FreshLog {
        let start = (lsn + 1).next_multiple_of(BLOCK_BYTES as u64);
        let first = start + HEADER_BYTES as u64;
        let [mut header, mut checkpoint, unused] = [[0; BLOCK_BYTES]; 3];
        let fields = [
            &FORMAT.to_be_bytes()[..],
            &LOG_ID.to_be_bytes(),
            &start.to_be_bytes(),
            CREATOR,
        ]
        .concat();
        header[..fields.len()].copy_from_slice(&fields);
        checkpoint[LSN].copy_from_slice(&first.to_be_bytes());
        let mut blocks = vec![header, checkpoint, unused, checkpoint];
        // The last block is never full.
        for index in 0..=records.len() as u64 / PAYLOAD_BYTES {
            let rest = &records[(index * PAYLOAD_BYTES) as usize..];
            let (lsn, payload) = (
                start + index * BLOCK_BYTES as u64,
                &rest[..rest.len().min(PAYLOAD_BYTES as usize)],
            );
            blocks.push(Block { lsn, payload }.encode());
        }
        blocks[4][FIRST_START].copy_from_slice(&(HEADER_BYTES as u16).to_be_bytes());
        blocks.iter_mut().for_each(seal);
        let bytes = blocks.concat();
        FreshLog {
            file_bytes: (bytes.len() as u64).next_multiple_of(ROOM_BYTES) + ROOM_BYTES,
            end: lsn_after(payload_before(first) + records.len() as u64),
            bytes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tail::Tail;

    #[test]
    fn a_fresh_log_has_its_records_between_its_checkpoint_and_its_end() {
        // Each sets a counter. 124 of them end with a block.
        for count in [0, 1, 124, 125, 20_000] {
            let log = FreshLog::after(1 << 40, &[0xbe, 9, 1, 2, 0xe0, 0x20, 0, 0].repeat(count));
            let (blocks, _) = log.bytes.as_chunks();
            let first = checkpoint(512, &blocks[1]).unwrap();
            let mut tail = Tail::at(first);
            tail.push(&blocks[4..]).unwrap();
            let found = std::iter::from_fn(|| tail.pop().unwrap().map(drop)).count();
            assert_eq!((found, tail.end()), (count, log.end));
            assert!(1 << 40 < first && log.bytes.len() as u64 + ROOM_BYTES <= log.file_bytes);
        }
    }
}

//! `ib_logfile0`: a header, two places for checkpoints, and a ring of mini-transactions.

use crate::number;
use crate::record::{MiniTransaction, put_record};

/// Where the ring begins. No LSN is lower.
pub const RECORDS_OFFSET: u64 = 12288;
/// InnoDB writes the ring in whole blocks, of `innodb_log_write_ahead_size`. That is at its highest: below it the disk decides.
pub const BLOCK_BYTES: usize = 4096;

const FORMAT: &[u8; 4] = b"Phys";
const CREATOR: &[u8] = b"Borealis";
const CHECKPOINT_OFFSET: usize = 4096;
/// A record of ten bytes about the file of tablespace 0: the end of a checkpoint, whose LSN follows.
const CHECKPOINT_RECORD: [u8; 3] = [0xfa, 0, 0];

/// A record about a file: the tablespace has changed since the checkpoint.
const MODIFY_RECORD: u8 = 0xb0;

/// Where LSNs are in a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogFile {
    first_lsn: u64,
    ring_bytes: u64,
}

impl LogFile {
    /// A file of this length whose ring begins at `first_lsn`; `None` if InnoDB has none such.
    pub fn new(first_lsn: u64, file_bytes: u64) -> Option<LogFile> {
        let ring_bytes = file_bytes.checked_sub(RECORDS_OFFSET)?;
        let fits = ring_bytes != 0 && ring_bytes.is_multiple_of(BLOCK_BYTES as u64);
        (fits && (RECORDS_OFFSET..u64::MAX / 2).contains(&first_lsn)).then_some(LogFile { first_lsn, ring_bytes })
    }

    /// Where its ring begins.
    pub fn first_lsn(&self) -> u64 {
        self.first_lsn
    }

    /// Its length.
    pub fn file_bytes(&self) -> u64 {
        RECORDS_OFFSET + self.ring_bytes
    }

    /// How it begins when its checkpoint is the end of its log, as after a clean stop. The rest is zeros. InnoDB opens the
    /// tablespaces that it names, each with its path in the data directory.
    pub fn fresh(&self, tablespaces: &[(u32, &[u8])]) -> Vec<u8> {
        let lsn = self.first_lsn.to_be_bytes();
        let mut file = Vec::new();
        let mut block = |fields: &[&[u8]], checked_bytes: usize, end: usize| {
            let start = file.len();
            file.extend(fields.concat());
            file.resize(start + checked_bytes, 0);
            file.extend(crc32c::crc32c(&file[start..]).to_be_bytes());
            file.resize(end, 0);
        };
        block(&[FORMAT, &[0; 4], &lsn, CREATOR], 508, CHECKPOINT_OFFSET);
        block(&[&lsn, &lsn], 60, RECORDS_OFFSET as usize);
        for (space, path) in tablespaces {
            let mut payload = Vec::new();
            number::put(*space, &mut payload);
            payload.extend([b"\0./", *path].concat());
            put_record(MODIFY_RECORD, &payload, &mut file);
        }
        // All are one mini-transaction: of several, InnoDB's buffer would keep whole ones from its reading.
        file.extend([&CHECKPOINT_RECORD[..], &lsn].concat());
        MiniTransaction::seal(&mut file, RECORDS_OFFSET as usize, self.lap_byte(self.first_lsn));
        file
    }

    /// Where in the file an LSN is.
    pub(crate) fn offset_of(&self, lsn: u64) -> u64 {
        RECORDS_OFFSET + (lsn - self.first_lsn) % self.ring_bytes
    }

    /// What the trailer at this LSN begins with: 1 and 0 by turns.
    pub(crate) fn lap_byte(&self, lsn: u64) -> u8 {
        ((lsn - self.first_lsn) / self.ring_bytes).is_multiple_of(2).into()
    }
}

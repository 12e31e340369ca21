//! Removes the rows and the statements from a binlog or a relay log, for a copied snapshot.
//!
//! The first start of a restored cluster purges the binlog, but its recovery still needs to find there which prepared transactions
//! have committed. So every event keeps its place, and those that delimit transactions keep their content.

use super::{
    CHECKSUM_BYTES, FLAGS_AT, FORMAT_DESCRIPTION, GTID, HEADER_BYTES, IGNORABLE, IGNORABLE_FLAG, KIND_AT, LENGTH,
    MAGIC, MYSQL_GTIDS, QUERY, XA_PREPARE, XID, statement, statement_at,
};

/// Stop, rotate, incident and previous GTIDs; MariaDB's binlog checkpoint and GTID list.
const STRUCTURE: [u8; 6] = [3, 4, 26, 35, 161, 163];
/// A replica stops at this kind, instead of silently skipping a change that it has yet to apply.
const UNKNOWN: u8 = 0;
/// A whole compressed transaction of MySQL, with its XID.
const TRANSACTION_PAYLOAD: u8 = 40;
/// MariaDB encrypts everything after it.
const START_ENCRYPTION: u8 = 164;
const COMPRESSED_QUERY: u8 = 165;
/// The flags of the format description for a file that a server is writing, and for a relay log.
const IN_USE_FLAG: u8 = 1;
const RELAY_LOG_FLAG: u8 = 0x40;

/// The state of one file.
#[derive(Default)]
pub(crate) struct Redaction {
    stage: Stage,
    has_checksums: bool,
    /// Those of its first format description.
    flags: Option<u8>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Magic,
    Events,
    /// The rest is no binlog, or is encrypted.
    Unchanged,
}

impl Redaction {
    /// See [`compute::copy_rules::FileFilter`].
    pub(crate) fn apply(&mut self, bytes: &mut [u8], is_end: bool) -> usize {
        let mut done = 0;
        if self.stage == Stage::Magic {
            (self.stage, done) = match bytes.starts_with(MAGIC) {
                true => (Stage::Events, MAGIC.len()),
                false => (Stage::Unchanged, 0),
            };
        }
        while self.stage == Stage::Events
            && let Some(event) = first_event(&mut bytes[done..])
        {
            done += event.len();
            self.redact(event);
        }
        match self.stage {
            Stage::Events if !is_end => return done,
            // The header of an incomplete event tells the server to truncate the file.
            Stage::Events => bytes.iter_mut().skip(done + HEADER_BYTES).for_each(|byte| *byte = 0),
            _ => {}
        }
        bytes.len()
    }

    fn redact(&mut self, event: &mut [u8]) {
        let (kind, flags) = (event[KIND_AT], self.flags.unwrap_or(0));
        if kind == FORMAT_DESCRIPTION {
            self.has_checksums = event[event.len() - CHECKSUM_BYTES - 1] != 0;
            self.flags.get_or_insert(event[FLAGS_AT]);
            return;
        }
        if kind == START_ENCRYPTION {
            self.stage = Stage::Unchanged;
            return;
        }
        let checksum_bytes = if self.has_checksums { CHECKSUM_BYTES } else { 0 };
        let (content, checksum) = event.split_at_mut(HEADER_BYTES.max(event.len() - checksum_bytes));
        let is_relay_log = flags & RELAY_LOG_FLAG != 0;
        match kind {
            XID | XA_PREPARE | GTID => return,
            _ if STRUCTURE.contains(&kind) || MYSQL_GTIDS.contains(&kind) => return,
            QUERY if statement(content).is_some_and(|text| is_delimiter(&text)) => return,
            TRANSACTION_PAYLOAD if flags & IN_USE_FLAG != 0 && !is_relay_log => return,
            // The variables before the text have the XID of a DDL statement.
            QUERY | COMPRESSED_QUERY if !is_relay_log => {
                let text = statement_at(content).unwrap_or(HEADER_BYTES);
                content.iter_mut().skip(text).for_each(|byte| *byte = b' ');
                content[KIND_AT] = QUERY;
            }
            _ if is_relay_log => {
                content[HEADER_BYTES..].fill(0);
                content[KIND_AT] = UNKNOWN;
            }
            _ => {
                content[HEADER_BYTES..].fill(0);
                content[KIND_AT] = IGNORABLE;
                content[FLAGS_AT] |= IGNORABLE_FLAG;
            }
        }
        checksum.copy_from_slice(&crc32fast::hash(content).to_le_bytes()[..checksum.len()]);
    }
}

fn first_event(bytes: &mut [u8]) -> Option<&mut [u8]> {
    let length = u32::from_le_bytes(bytes.get(LENGTH)?.try_into().ok()?) as usize;
    bytes.get_mut(..length).filter(|_| HEADER_BYTES <= length)
}

fn is_delimiter(statement: &str) -> bool {
    ["begin", "commit", "rollback"].contains(&statement) || statement.starts_with("xa ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(kind: u8, flags: u8, body: &[u8]) -> Vec<u8> {
        let mut header = [0; HEADER_BYTES];
        (header[KIND_AT], header[FLAGS_AT]) = (kind, flags);
        header[LENGTH].copy_from_slice(&((HEADER_BYTES + body.len() + CHECKSUM_BYTES) as u32).to_le_bytes());
        let content = [&header, body].concat();
        [&content[..], &crc32fast::hash(&content).to_le_bytes()].concat()
    }

    fn query(text: &str) -> Vec<u8> {
        event(QUERY, 0, &[&[0; 14], text.as_bytes()].concat())
    }

    /// The file after the filter has got it in pieces of this size.
    fn redacted(mut file: Vec<u8>, piece_bytes: usize) -> Vec<u8> {
        let (mut redaction, mut done) = (Redaction::default(), 0);
        for end in (piece_bytes..file.len()).step_by(piece_bytes) {
            done += redaction.apply(&mut file[done..end], false);
        }
        assert_eq!(done + redaction.apply(&mut file[done..], true), file.len());
        file
    }

    #[test]
    fn only_the_boundaries_of_transactions_stay() {
        let file = |flags, rows: Vec<u8>, statement: Vec<u8>, rest: &[u8]| {
            let start = [MAGIC.to_vec(), event(FORMAT_DESCRIPTION, flags, &[1]), query("BEGIN")];
            let incomplete = [&event(30, 0, b"secret")[..HEADER_BYTES], rest].concat();
            [&start[..], &[rows, event(XID, 0, b"12345678"), statement, incomplete]]
                .concat()
                .concat()
        };
        let original = |flags| file(flags, event(30, 0, b"secret"), query("CREATE USER"), b"secr");
        for piece_bytes in [4, 7, 50, 1000] {
            let expected = file(
                0,
                event(IGNORABLE, IGNORABLE_FLAG, &[0; 6]),
                query("           "),
                &[0; 4],
            );
            assert_eq!(redacted(original(0), piece_bytes), expected);
            let expected = file(
                RELAY_LOG_FLAG,
                event(UNKNOWN, 0, &[0; 6]),
                event(UNKNOWN, 0, &[0; 25]),
                &[0; 4],
            );
            assert_eq!(redacted(original(RELAY_LOG_FLAG), piece_bytes), expected);
        }
    }

    #[test]
    fn another_file_with_such_a_name_is_unchanged() {
        assert_eq!(
            redacted(b"some rows of a user".repeat(9), 8),
            b"some rows of a user".repeat(9)
        );
    }
}

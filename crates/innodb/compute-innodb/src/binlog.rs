//! Splits the bytes of a binlog file into event groups, each of which is a transaction or a DDL statement.
//!
//! Invariants:
//! - Only whole groups are returned, so a reader never sees a transaction that the writer's recovery would roll back.
//! - The result does not depend on how the bytes are divided, and any bytes give groups or an error.
//!
//! Source: log_event.h, slave.cc (`queue_event`) of MariaDB 10.11, and MySQL's manual of its binlog events.

pub(crate) mod redaction;

use std::ops::Range;

use crate::config::GROUP_BYTES_MAX;

const MAGIC: &[u8] = b"\xfebin";
const HEADER_BYTES: usize = 19;
const KIND_AT: usize = 4;
const LENGTH: Range<usize> = 9..13;
const END_POSITION: Range<usize> = 13..17;
const CHECKSUM_BYTES: usize = 4;

const QUERY: u8 = 2;
const FORMAT_DESCRIPTION: u8 = 15;
const XID: u8 = 16;
const XA_PREPARE: u8 = 38;
const GTID: u8 = 162;
/// MySQL's groups begin with a GTID, an anonymous one or a tagged one. They end with their first statement, unless that begins a transaction.
const MYSQL_GTIDS: [u8; 3] = [33, 34, 42];
/// Stop and rotate; MySQL's rows query and previous GTIDs; MariaDB's annotate rows, binlog checkpoint and GTID list.
const IGNORED: [u8; 7] = [3, 4, 29, 35, 160, 161, 163];
/// An event without a body, with the flag for which a replica ignores its kind.
const IGNORABLE: u8 = 28;
const IGNORABLE_FLAG: u8 = 0x80;
const FLAGS_AT: usize = 17;
/// A table map, and both versions of the three row events.
const ROWS: [u8; 7] = [19, 23, 24, 25, 30, 31, 32];
/// The values that a statement depends on: auto-increment, random seeds and user variables.
const CONTEXT: [u8; 3] = [5, 13, 14];

const GTID_FLAGS_AT: usize = HEADER_BYTES + 12;
/// The group ends with its first statement.
const STANDALONE: u8 = 1;
const DDL: u8 = 32;
/// The statements that a row-based transaction can contain besides its end.
const IN_TRANSACTION: [&str; 6] = ["begin", "savepoint ", "rollback to ", "xa ", "create ", "drop "];
const TRANSACTION_CONTROL: [&str; 6] = ["begin", "savepoint ", "rollback", "commit", "xa start ", "xa end "];

/// Bytes that are no binlog.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the binlog cannot be read: {0}")]
pub struct Unreadable(&'static str);

const SHORT: Unreadable = Unreadable("an event is cut short");

/// One event without its checksum.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Event(Vec<u8>);

/// The events of a group, or why a reader cannot apply it.
pub type Group = Result<Vec<Event>, &'static str>;

/// Reads one file from its beginning.
#[derive(Default)]
pub struct Splitter {
    length: u64,
    has_checksums: bool,
    /// The next event so far, cut after [`GROUP_BYTES_MAX`], and how many of its bytes were seen.
    event: Vec<u8>,
    seen_bytes: usize,
    open: Option<OpenGroup>,
}

struct OpenGroup {
    is_standalone: bool,
    bytes_count: usize,
    events: Group,
}

impl Event {
    /// One that only advances the position of a MySQL replica.
    pub(crate) fn marker() -> Event {
        let mut header = vec![0; HEADER_BYTES];
        (header[KIND_AT], header[FLAGS_AT]) = (IGNORABLE, IGNORABLE_FLAG);
        Event(header)
    }

    /// Whether it shows that a replica might apply its group twice without an error.
    pub(crate) fn is_ddl(&self) -> bool {
        match self.0[KIND_AT] {
            GTID => self
                .0
                .get(GTID_FLAGS_AT)
                .is_some_and(|flags| flags & (STANDALONE | DDL) != 0),
            QUERY => {
                statement(&self.0).is_none_or(|text| !TRANSACTION_CONTROL.iter().any(|start| text.starts_with(start)))
            }
            _ => false,
        }
    }

    /// Its bytes for a stream that ends at `position`, which advances. `None` if the stream would exceed 4 GiB.
    pub(crate) fn append_at(self, position: &mut u32) -> Option<Vec<u8>> {
        let Event(mut bytes) = self;
        let length = u32::try_from(bytes.len()).ok()?;
        *position = position.checked_add(length)?;
        bytes[LENGTH].copy_from_slice(&length.to_le_bytes());
        bytes[END_POSITION].copy_from_slice(&position.to_le_bytes());
        Some(bytes)
    }
}

impl Splitter {
    /// How many bytes it has taken.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Takes the next bytes, and returns the groups that end in them. After an error it is of no use.
    pub fn push(&mut self, bytes: &[u8]) -> Result<Vec<Group>, Unreadable> {
        let magic = MAGIC.get(self.length as usize..).unwrap_or_default();
        let mut rest = bytes
            .strip_prefix(&magic[..magic.len().min(bytes.len())])
            .ok_or(Unreadable("its first bytes are wrong"))?;
        self.length += bytes.len() as u64;
        let mut groups = Vec::new();
        while !rest.is_empty() {
            let part;
            (part, rest) = rest.split_at(rest.len().min(self.event_bytes()? - self.seen_bytes));
            self.event
                .extend_from_slice(&part[..part.len().min(GROUP_BYTES_MAX - self.event.len())]);
            self.seen_bytes += part.len();
            if self.seen_bytes == self.event_bytes()? {
                self.seen_bytes = 0;
                let event = std::mem::take(&mut self.event);
                groups.extend(self.take(event)?);
            }
        }
        Ok(groups)
    }

    /// The length of the next event, or that of its header until that is complete.
    fn event_bytes(&self) -> Result<usize, Unreadable> {
        let Some(header) = self.event.get(..HEADER_BYTES) else {
            return Ok(HEADER_BYTES);
        };
        let length = u32::from_le_bytes(*header[LENGTH].first_chunk().ok_or(SHORT)?) as usize;
        (HEADER_BYTES + self.checksum_bytes() <= length)
            .then_some(length)
            .ok_or(SHORT)
    }

    fn checksum_bytes(&self) -> usize {
        CHECKSUM_BYTES * usize::from(self.has_checksums)
    }

    fn take(&mut self, mut event: Vec<u8>) -> Result<Option<Group>, Unreadable> {
        let kind = event[KIND_AT];
        match kind {
            FORMAT_DESCRIPTION => {
                self.has_checksums = event[event.len() - CHECKSUM_BYTES - 1] != 0;
                return Ok(None);
            }
            _ if kind == GTID || MYSQL_GTIDS.contains(&kind) => {
                let is_standalone = kind != GTID || event.get(GTID_FLAGS_AT).ok_or(SHORT)? & STANDALONE != 0;
                let events = self
                    .open
                    .take()
                    .map_or(Ok(Vec::new()), |_| Err("a transaction in the binlog has no end"));
                self.open = Some(OpenGroup {
                    is_standalone,
                    bytes_count: 0,
                    events,
                });
            }
            _ if IGNORED.contains(&kind) => return Ok(None),
            _ => {}
        }
        event.truncate(event.len() - self.checksum_bytes());
        let Some(group) = &mut self.open else {
            return Ok(Some(Err("the binlog reports changes that it lacks")));
        };
        let is_last = group.add(event)?;
        Ok(self.open.take_if(|_| is_last).map(|group| group.events))
    }
}

impl OpenGroup {
    /// Returns whether the event ends the group.
    fn add(&mut self, event: Vec<u8>) -> Result<bool, Unreadable> {
        let (is_last, is_repeatable) = match event[KIND_AT] {
            QUERY => match statement(&event).ok_or(SHORT)?.as_str() {
                text if self.is_standalone && (text == "begin" || text.starts_with("xa start ")) => {
                    self.is_standalone = false;
                    (false, true)
                }
                // The writer reports DDL that might have another result before it logs it.
                _ if self.is_standalone => (true, true),
                "commit" | "rollback" => (true, true),
                text => (false, IN_TRANSACTION.iter().any(|start| text.starts_with(start))),
            },
            XID | XA_PREPARE => (true, true),
            kind if [&[GTID][..], &MYSQL_GTIDS, &ROWS, &CONTEXT]
                .iter()
                .any(|kinds| kinds.contains(&kind)) =>
            {
                (false, true)
            }
            _ => (self.is_standalone, false),
        };
        self.bytes_count += event.len();
        match &mut self.events {
            Ok(_) if GROUP_BYTES_MAX < self.bytes_count => self.events = Err("a transaction is too large to apply"),
            Ok(_) if !is_repeatable => self.events = Err("a statement might have another result on a reader"),
            Ok(events) => events.push(Event(event)),
            Err(_) => {}
        }
        Ok(is_last)
    }
}

/// The text of a query event, in lower case.
fn statement(event: &[u8]) -> Option<String> {
    Some(String::from_utf8_lossy(event.get(statement_at(event)?..)?).to_ascii_lowercase())
}

/// Where that text begins.
fn statement_at(event: &[u8]) -> Option<usize> {
    let fixed @ &[.., database_bytes, _, _, low, high] = event.get(HEADER_BYTES..)?.first_chunk::<13>()?;
    Some(HEADER_BYTES + fixed.len() + usize::from(u16::from_le_bytes([low, high])) + usize::from(database_bytes) + 1)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    fn event(kind: u8, body: &[u8]) -> Vec<u8> {
        let mut header = [0; HEADER_BYTES];
        header[KIND_AT] = kind;
        header[LENGTH].copy_from_slice(&((HEADER_BYTES + body.len() + CHECKSUM_BYTES) as u32).to_le_bytes());
        [&header, body, b"CRC!"].concat()
    }

    pub(crate) fn beginning() -> Vec<u8> {
        [MAGIC, &event(FORMAT_DESCRIPTION, &[4, 1])].concat()
    }

    pub(crate) fn transaction() -> Vec<u8> {
        [
            gtid(0),
            event(160, b"INSERT"),
            event(19, b"map"),
            event(23, b"row"),
            event(XID, &[0; 8]),
        ]
        .concat()
    }

    pub(crate) fn ddl() -> Vec<u8> {
        [gtid(STANDALONE), query("DROP TABLE t")].concat()
    }

    fn gtid(flags: u8) -> Vec<u8> {
        event(GTID, &[flags; 13])
    }

    fn query(text: &str) -> Vec<u8> {
        event(QUERY, &[&[0; 14], text.as_bytes()].concat())
    }

    #[test]
    fn only_whole_groups_are_returned_however_the_bytes_arrive() {
        let by_statement = [gtid(0), query("DELETE FROM t LIMIT 1"), query("COMMIT")].concat();
        let file = [
            beginning(),
            transaction(),
            ddl(),
            by_statement,
            event(26, b"incident"),
            transaction(),
        ]
        .concat();
        for size in 1..file.len() {
            let mut splitter = Splitter::default();
            let groups = file[..file.len() - 1]
                .chunks(size)
                .flat_map(|part| splitter.push(part).unwrap());
            let counts = Vec::from_iter(groups.map(|group| group.ok().map(|events| events.len())));
            assert_eq!(counts, [Some(4), Some(2), None, None]);
        }
    }

    #[test]
    fn a_group_of_mysql_ends_with_its_statement_unless_that_begins_a_transaction() {
        let (gtid, rows) = (
            event(34, &[0; 42]),
            [event(29, b"INSERT"), event(19, b"map"), event(30, b"row")].concat(),
        );
        let groups = [
            [query("BEGIN"), rows.clone(), event(XID, &[0; 8])].concat(),
            query("DROP TABLE t"),
            [
                query("XA START X'61'"),
                rows,
                query("XA END X'61'"),
                event(XA_PREPARE, &[0; 13]),
            ]
            .concat(),
            query("XA COMMIT X'61'"),
            [query("BEGIN"), query("DELETE FROM t"), event(XID, &[0; 8])].concat(),
            event(40, b"compressed"),
        ];
        let file = [
            beginning(),
            event(35, &[0; 8]),
            groups.map(|group| [&gtid[..], &group].concat()).concat(),
        ]
        .concat();
        let groups = Splitter::default().push(&file).unwrap();
        let seen = Vec::from_iter(groups.into_iter().map(|group| {
            group
                .ok()
                .map(|events| (events.len(), events.iter().any(Event::is_ddl)))
        }));
        assert_eq!(
            seen,
            [
                Some((5, false)),
                Some((2, true)),
                Some((6, false)),
                Some((2, true)),
                None,
                None
            ]
        );
    }

    #[test]
    fn an_oversized_transaction_is_reported_at_its_end() {
        let mut splitter = Splitter::default();
        let start = [beginning(), gtid(0), event(23, &vec![0; GROUP_BYTES_MAX])].concat();
        assert_eq!(splitter.push(&start), Ok(Vec::new()));
        assert!(splitter.push(&event(XID, &[0; 8])).unwrap()[0].is_err());
        assert!(splitter.push(&transaction()).unwrap()[0].is_ok());
    }
}

//! What the library inside MariaDB or MySQL and the instance process say to each other (`docs/internals/formats/mariadb.md`).
//!
//! One connection carries every [`Change`] of the data directory, in the order in which they happened; the instance answers with how
//! many of them are durable. Further connections carry one [`Question`] at a time. Paths are relative to the data directory.
//!
//! Invariant: decoders are total.

pub mod accounts;
pub mod comparison;
pub mod early_release;
mod frame;
pub mod maintenance;
pub mod memory;
pub mod read_ahead;
pub mod repeatability;
mod setup;
pub mod time_zones;

pub use frame::{FRAME_BYTES_MAX, Unreadable, is_path, split_frame};
pub use setup::{Role, Setup};

use frame::{Fields, put};

/// Of these messages. Library and instance come from one build.
pub const VERSION: u32 = 1;
/// Pages of one [`Question::Read`].
pub const PAGES_MAX: u32 = 64;
const _: () = assert!(read_ahead::RUN_PAGES <= PAGES_MAX);
/// What each side of a connection keeps for answers between questions. An answer of one page fits.
pub const ANSWER_ROOM_BYTES: usize = 17 << 10;
/// The message of a [`Change::Comparison`] fits into one page, together with the state of the binlog.
pub const COMPARISON_BYTES_MAX: usize = 16_000;

/// The sockets in an instance's folder.
pub mod socket {
    /// Where the instance takes changes,
    pub const CHANGES: &str = "sockets/changes";
    /// and questions.
    pub const QUESTIONS: &str = "sockets/questions";
    /// Where MySQL itself takes local clients.
    pub const MYSQL_SERVER: &str = "sockets/mysql";
    /// Exists only on a reader, which answers a connection with one byte when it shows every commit that was durable before.
    pub const CATCH_UP: &str = "sockets/catch-up";
    /// Where the library takes the endpoint's clients. It sends a byte when it is ready for one, gets the client's socket, and sends
    /// another byte when the server has that. The connection ends when the server is done with the client.
    ///
    /// The first byte is the version of `innodb-session`, or zero. With the same version the proxy adds the client's shared file.
    pub const CLIENTS: &str = "sockets/clients";
    /// The byte that comes with the socket of a loopback client.
    pub const LOCAL_CLIENT: u8 = 0;
    /// The byte for a remote client. The library sends a third byte when the client has logged in.
    pub const REMOTE_CLIENT: u8 = 1;
    /// The same for a remote client that must use TLS.
    pub const REMOTE_TLS_CLIENT: u8 = 2;
    /// The byte for a client whose session is in the shared file.
    pub const RESUMED_CLIENT: u8 = 3;
    /// With this byte and an `i32`, a new proxy asks for the next client of its predecessor after that number. The library sends the
    /// client's number, socket and shared file, or closes the connection.
    pub const NEXT_ORPHAN: u8 = 4;
    /// This byte, a `u32` and that many bytes of rules precede the client of a DB proxy.
    pub const LOGIN_RULES: u8 = 5;
    /// This bit is added to the byte of a client that may only read.
    pub const READ_ONLY: u8 = 1 << 7;
}

/// The server's data directory, in an instance's folder.
pub const DATA: &str = "data";
/// The server's temporary files, in that folder.
pub const TEMPORARY: &str = "temporary";

/// Something that has happened to the data directory. A `handle` is a file descriptor of the server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the fields are those of the system calls")]
pub enum Change<'a> {
    /// The first message.
    Hello { version: u32 },
    /// Whole mini-transactions of MariaDB, from this LSN of InnoDB on.
    Log { start: u64, log: &'a [u8] },
    /// A file was opened for writing, and made if it was not there.
    Opened { handle: u32, path: &'a [u8] },
    /// Bytes were written to a file that is no tablespace.
    Written { handle: u32, offset: u64, bytes: &'a [u8] },
    /// A file has another length.
    Resized { handle: u32, length: u64 },
    /// A folder was made.
    FolderMade { path: &'a [u8] },
    /// A file or a folder has another path; what had that is gone.
    Renamed { from: &'a [u8], to: &'a [u8] },
    /// A file or an empty folder is gone.
    Removed { path: &'a [u8] },
    /// Only a writer with readers sends this.
    Statement(Statement),
    /// Such a writer's message for the comparison on its readers.
    Comparison { message: &'a [u8] },
    /// Blocks of MySQL's log.
    Blocks(&'a [u8]),
    /// MySQL would begin a recovery at this LSN.
    Checkpoint(u64),
    /// MySQL has written the first page of a new file, which names its tablespace.
    TablespaceMade {
        handle: u32,
        length: u64,
        path: &'a [u8],
        first_page: &'a [u8],
    },
    /// MySQL has written a page that its log may not describe.
    Image { space: u32, block: u32, page: &'a [u8] },
}

/// What readers have to know about a statement that does not commit together with the binlog.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Statement {
    /// One begins. They are numbered in this order, from 1.
    Began,
    /// The one with this number has ended.
    Ended(u64),
    /// One makes a change that the binlog may not reproduce.
    Unlogged,
}

impl<'a> Change<'a> {
    /// Appends it as a frame.
    pub fn encode(&self, out: &mut Vec<u8>) {
        match *self {
            Change::Hello { version } => put(out, 0, &[version.into()], &[]),
            Change::Log { start, log } => put(out, 1, &[start], &[log]),
            Change::Opened { handle, path } => put(out, 2, &[handle.into()], &[path]),
            Change::Written { handle, offset, bytes } => put(out, 3, &[handle.into(), offset], &[bytes]),
            Change::Resized { handle, length } => put(out, 4, &[handle.into(), length], &[]),
            Change::FolderMade { path } => put(out, 5, &[], &[path]),
            Change::Renamed { from, to } => put(out, 6, &[from.len() as u64], &[from, to]),
            Change::Removed { path } => put(out, 7, &[], &[path]),
            Change::Statement(Statement::Began) => put(out, 8, &[], &[]),
            Change::Statement(Statement::Ended(number)) => put(out, 9, &[number], &[]),
            Change::Statement(Statement::Unlogged) => put(out, 10, &[], &[]),
            Change::Comparison { message } => put(out, 11, &[], &[message]),
            Change::Blocks(blocks) => put(out, 12, &[], &[blocks]),
            Change::Checkpoint(lsn) => put(out, 13, &[lsn], &[]),
            Change::TablespaceMade {
                handle,
                length,
                path,
                first_page,
            } => put(
                out,
                14,
                &[handle.into(), length, path.len() as u64],
                &[path, first_page],
            ),
            Change::Image { space, block, page } => put(out, 15, &[space.into(), block.into()], &[page]),
        }
    }

    /// The change in a frame.
    pub fn decode(frame: &'a [u8]) -> Result<Change<'a>, Unreadable> {
        let (kind, mut fields) = Fields::of(frame)?;
        Ok(match kind {
            0 => Change::Hello {
                version: fields.number()?,
            },
            1 => Change::Log {
                start: fields.number()?,
                log: fields.rest(),
            },
            2 => Change::Opened {
                handle: fields.number()?,
                path: fields.path()?,
            },
            3 => Change::Written {
                handle: fields.number()?,
                offset: fields.number()?,
                bytes: fields.rest(),
            },
            4 => Change::Resized {
                handle: fields.number()?,
                length: fields.number()?,
            },
            5 => Change::FolderMade { path: fields.path()? },
            6 => Change::Renamed {
                from: fields.counted()?.path()?,
                to: fields.path()?,
            },
            7 => Change::Removed { path: fields.path()? },
            8 => Change::Statement(Statement::Began),
            9 => Change::Statement(Statement::Ended(fields.number()?)),
            10 => Change::Statement(Statement::Unlogged),
            11 if fields.rest().len() <= COMPARISON_BYTES_MAX => Change::Comparison { message: fields.rest() },
            12 => Change::Blocks(fields.rest()),
            13 => Change::Checkpoint(fields.number()?),
            14 => Change::TablespaceMade {
                handle: fields.number()?,
                length: fields.number()?,
                path: fields.counted()?.path()?,
                first_page: fields.rest(),
            },
            15 => Change::Image {
                space: fields.number()?,
                block: fields.number()?,
                page: fields.rest(),
            },
            _ => return Err(Unreadable("a kind of change that does not exist")),
        })
    }
}

/// How much of a file or a folder a system call needs on the local disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Need {
    /// That it is there, with its length.
    Name = 0,
    /// A file's bytes.
    Bytes = 1,
    /// The names in a folder.
    Listing = 2,
}

/// What a thread of the server waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "each question says what its fields are")]
pub enum Question<'a> {
    /// Lay this path out, as it is `after` so many changes. The empty path is the data directory.
    Prepare { after: u64, need: Need, path: &'a [u8] },
    /// Give `count` pages of a tablespace, without their trailers.
    Read { space: u32, block: u32, count: u32 },
    /// InnoDB writes this page. A reader keeps it, and a writer compares it with the volume's.
    Write { space: u32, block: u32, page: &'a [u8] },
    /// Describe the cluster's instances.
    Topology,
}

impl<'a> Question<'a> {
    /// Appends it as a frame.
    pub fn encode(&self, out: &mut Vec<u8>) {
        match *self {
            Question::Prepare { after, need, path } => put(out, need as u8, &[after], &[path]),
            Question::Read { space, block, count } => put(out, 3, &[space, block, count].map(u64::from), &[]),
            Question::Write { space, block, page } => put(out, 4, &[space, block].map(u64::from), &[page]),
            Question::Topology => put(out, 5, &[], &[]),
        }
    }

    /// The question in a frame.
    pub fn decode(frame: &'a [u8]) -> Result<Question<'a>, Unreadable> {
        let (kind, mut fields) = Fields::of(frame)?;
        Ok(match kind {
            0..=2 => Question::Prepare {
                need: [Need::Name, Need::Bytes, Need::Listing][usize::from(kind)],
                after: fields.number()?,
                path: if fields.rest().is_empty() { b"" } else { fields.path()? },
            },
            3 => match (fields.number()?, fields.number::<u32>()?, fields.number()?) {
                (space, block, count @ 1..=PAGES_MAX) if block.checked_add(count).is_some() => {
                    Question::Read { space, block, count }
                }
                _ => return Err(Unreadable("too many pages, or none")),
            },
            4 => Question::Write {
                space: fields.number()?,
                block: fields.number()?,
                page: fields.rest(),
            },
            5 => Question::Topology,
            _ => return Err(Unreadable("a kind of question that does not exist")),
        })
    }
}

/// What the instance answers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Answer<'a> {
    /// Nothing has the path.
    Absent,
    /// The tablespace with this number has it, or is about to.
    Tablespace(u32),
    /// Another file has it, or a folder.
    Plain,
    /// Something on the local disk has it that the volume does not have.
    Foreign,
    /// It is the log file, whose log ends at this LSN.
    Log(u64),
    /// The pages; none after a write.
    Pages(&'a [u8]),
    /// The cluster's instances, as JSON.
    Topology(&'a [u8]),
    /// The system call is to fail with this `errno`.
    Failed(i32),
}

impl<'a> Answer<'a> {
    /// Appends it as a frame.
    pub fn encode(&self, out: &mut Vec<u8>) {
        match *self {
            Answer::Absent => put(out, 0, &[], &[]),
            Answer::Tablespace(space) => put(out, 1, &[space.into()], &[]),
            Answer::Plain => put(out, 2, &[], &[]),
            Answer::Foreign => put(out, 3, &[], &[]),
            Answer::Pages(pages) => put(out, 4, &[], &[pages]),
            Answer::Log(end) => put(out, 6, &[end], &[]),
            Answer::Topology(json) => put(out, 7, &[], &[json]),
            Answer::Failed(errno) => put(out, 5, &[errno.unsigned_abs().into()], &[]),
        }
    }

    /// The answer in a frame.
    pub fn decode(frame: &'a [u8]) -> Result<Answer<'a>, Unreadable> {
        let (kind, mut fields) = Fields::of(frame)?;
        Ok(match kind {
            0 => Answer::Absent,
            1 => Answer::Tablespace(fields.number()?),
            2 => Answer::Plain,
            3 => Answer::Foreign,
            4 => Answer::Pages(fields.rest()),
            5 => Answer::Failed(fields.number()?),
            6 => Answer::Log(fields.number()?),
            7 => Answer::Topology(fields.rest()),
            _ => return Err(Unreadable("a kind of answer that does not exist")),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_come_back_one_by_one_and_only_when_they_are_whole() {
        let (handle, path) = (9, &b"shop/t.frm"[..]);
        let changes = [
            Change::Hello { version: VERSION },
            Change::Log {
                start: 1 << 40,
                log: path,
            },
            Change::Opened { handle, path },
            Change::Written {
                handle,
                offset: 5,
                bytes: b"",
            },
            Change::Resized { handle, length: 7 },
            Change::FolderMade { path },
            Change::Renamed { from: path, to: b"u" },
            Change::Removed { path },
            Change::Blocks(path),
            Change::Checkpoint(1 << 40),
            Change::TablespaceMade {
                handle,
                length: 7,
                path,
                first_page: b"page",
            },
            Change::Image {
                space: 5,
                block: 3,
                page: b"page",
            },
        ];
        let mut stream = Vec::new();
        changes.iter().for_each(|change| change.encode(&mut stream));
        let mut rest = &stream[..];
        for change in changes {
            let (frame, behind) = split_frame(rest).unwrap().unwrap();
            assert_eq!(split_frame(&rest[..rest.len() - behind.len() - 1]), Ok(None));
            assert_eq!(Change::decode(frame), Ok(change));
            rest = behind;
        }
        assert!(split_frame(&[0xff; 4]).is_err());
    }

    #[test]
    fn no_path_leads_out_of_the_data_directory() {
        for path in [
            "",
            "/etc/passwd",
            "../secrets/cluster",
            "a/../../b",
            "a//b",
            "./a",
            "a\0",
        ] {
            let mut frame = Vec::new();
            Change::Removed { path: path.as_bytes() }.encode(&mut frame);
            assert!(Change::decode(&frame[4..]).is_err(), "{path}");
        }
    }
}

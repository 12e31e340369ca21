//! What a PostgreSQL backend asks of its instance process, over a unix socket.
//!
//! Fixed-size little-endian messages: a backend asks one question at a time, the answer repeats its number, and a connection
//! whose answer was not read to the end is closed, never reused. What it only announces has no answer.
//!
//! | request, 48 bytes | | answer, 16 bytes, then `payload_bytes` | |
//! |---|---|---|---|
//! | 0..4 | `number` | 0..4 | `number` |
//! | 4 | kind | 4 | status |
//! | 5 | fork | 5..8 | zero |
//! | 6..8 | `count`: pages, from `block` on | 8..12 | `value` |
//! | 8..20 | tablespace, database, relation | 12..16 | `payload_bytes` |
//! | 20..24 | block | | |
//! | 24..32 | needed LSN | | |
//! | 32..40 | `wanted` tablespace, database; zero: any | | |
//! | 40..42 | `together`: pages of one answer, at most | | |
//! | 42..48 | zero | | |
//!
//! The payload that answers [`BrokerQuestion::ListForks`] is an array of [`ForkSize`]: tablespace, database, relation and
//! fork, each 4 bytes, then the 4 bytes of its blocks. The one that answers [`BrokerQuestion::ReadPage`] is a [`PagesHead`] and
//! that many pages. [`Directive::Stall`] has its three numbers at 8..20.

use units::{ForkKey, Lsn, PAGE_BYTES, PageKey, RelationKey};

use crate::feed::{Directive, Drain};

/// A login of the instance process with this user name fills the current WAL page.
pub const PADDING_LOGIN: &str = "borealis_padding";

/// Version of these messages, sent as the first four bytes by both sides, followed by the backend's pid as `u32` (the
/// instance process answers with its own). The library and the instance process come from one build.
pub const BROKER_VERSION: u32 = 4;
/// Bytes of an encoded [`BrokerRequest`].
pub const REQUEST_BYTES: usize = 48;
/// Bytes of an encoded [`AnswerHeader`].
pub const ANSWER_HEADER_BYTES: usize = 16;
/// The most pages in one answer: about what a socket takes before the backend reads it.
pub const ANSWER_PAGES_MAX: usize = 16;
/// A backend sends its announcements once it has this many runs of pages, or with its next question.
pub const ANNOUNCED_RUNS_MAX: usize = 32;
/// The most an answer may carry.
pub const ANSWER_PAYLOAD_BYTES_MAX: usize = PagesHead::bytes_of(ANSWER_PAGES_MAX) + ANSWER_PAGES_MAX * PAGE_BYTES;
/// The longest error text.
pub const ERROR_BYTES_MAX: usize = PAGE_BYTES;

/// Bytes of an encoded [`ForkSize`].
pub const FORK_SIZE_BYTES: usize = 20;
/// The most forks an answer lists: what follows the last of them is asked for with another question.
pub const FORKS_LISTED_MAX: usize = PAGE_BYTES / FORK_SIZE_BYTES;

/// The folder in the data directory where the instance process and the library note the locations that users named for
/// tablespaces: a file for each, named by its OID.
pub const TABLESPACE_LOCATIONS: &str = "borealis_tablespaces";

/// A file that is in a data directory for as long as its server takes no writes. It names the memory of the writer's page cache
/// until the instance process promotes the server, and then the LSN at which the server's own log is to begin.
pub const READER_FILE: &str = "borealis_reader";
/// Follows that LSN if the server is to go on with that memory.
pub const WITH_CACHE: &str = " with cache";

/// How the user's name begins when the instance process logs in to have the library take this step.
pub const fn drain_login(step: Drain) -> &'static str {
    match step {
        Drain::Finish => "borealis_drain_finish",
        Drain::Hold => "borealis_drain_hold",
    }
}

/// What a backend asks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BrokerQuestion {
    /// The page, at least as new as `needed`. `count` pages from it on are likely to be asked for next (1: just it).
    /// Answer: the page, and with it others that will be asked for, as far as they are at hand: `together` at most, and
    /// [`ANSWER_PAGES_MAX`]. `value` = how many.
    ReadPage {
        /// Which page.
        key: PageKey,
        /// What it must be at least.
        needed: Lsn,
        /// How many pages are likely to be asked for.
        count: u16,
        /// How many the backend takes at once.
        together: u16,
    },
    /// No question: these pages will be asked for soon.
    ReadAhead {
        /// The first.
        key: PageKey,
        /// How many, from it on.
        count: u16,
    },
    /// Whether the fork exists in the volume, and its size. Answer: [`Status::Ok`] and `value` = blocks, or
    /// [`Status::Absent`]. For a fork other than INIT the payload is one byte: 1 if the relation has an INIT fork, which
    /// means it is unlogged.
    ForkBlocks {
        /// Which fork.
        fork: ForkKey,
        /// How much log the answer must know of.
        needed: Lsn,
    },
    /// Which forks exist in the volume, in the order of their keys. Answer: `value` = how many, and that many
    /// [`ForkSize`]; fewer than [`FORKS_LISTED_MAX`] if there are no more.
    ListForks {
        /// Those of this tablespace only.
        tablespace: Option<u32>,
        /// Those of this database only.
        database: Option<u32>,
        /// Those that come after this one. No fork has nothing but zeros in its key.
        after: ForkKey,
    },
    /// Who takes part in the cluster. Answer: JSON.
    Topology,
    /// The writer's instance is to pass this on to the readers.
    Direct(Directive),
    /// The local disk is full, so the instance is to release a part of its reserve. Answer: `value` = 1 if it has.
    ReleaseReserve,
}

/// A fork and how many blocks it has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ForkSize {
    /// Which fork.
    pub fork: ForkKey,
    /// Its size.
    pub blocks: u32,
}

impl ForkSize {
    /// Its bytes.
    pub fn encode(&self) -> [u8; FORK_SIZE_BYTES] {
        let relation = self.fork.relation;
        let numbers = [
            relation.tablespace,
            relation.database,
            relation.relation,
            u32::from(self.fork.fork),
            self.blocks,
        ];
        let mut bytes = [0; FORK_SIZE_BYTES];
        for (four, number) in bytes.as_chunks_mut().0.iter_mut().zip(numbers) {
            *four = number.to_le_bytes();
        }
        bytes
    }

    /// The fork and size in `bytes`; `None` if no fork has such a number.
    pub fn decode(bytes: &[u8; FORK_SIZE_BYTES]) -> Option<ForkSize> {
        let relation = RelationKey {
            tablespace: u32_at(bytes, 0),
            database: u32_at(bytes, 4),
            relation: u32_at(bytes, 8),
        };
        let fork = u8::try_from(u32_at(bytes, 12)).ok()?;
        Some(ForkSize {
            fork: relation.fork(fork),
            blocks: u32_at(bytes, 16),
        })
    }
}

/// What stands before the pages of an answer: 8 bytes `complete`, then the 4 bytes of each page's block.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PagesHead {
    /// Up to where all log is in the pages behind the first one. That one has as much as was asked for.
    pub complete: Lsn,
    /// Where the pages stand in the fork. The first is the one that was asked for.
    pub blocks: Vec<u32>,
}

impl PagesHead {
    /// Bytes of an encoded one before so many pages.
    pub const fn bytes_of(pages: usize) -> usize {
        8 + 4 * pages
    }

    /// Its bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(PagesHead::bytes_of(self.blocks.len()));
        bytes.extend_from_slice(&self.complete.raw().to_le_bytes());
        self.blocks
            .iter()
            .for_each(|block| bytes.extend_from_slice(&block.to_le_bytes()));
        bytes
    }

    /// What is in `bytes`; `None` if they are no head of at least one page.
    pub fn decode(bytes: &[u8]) -> Option<PagesHead> {
        let (complete, blocks) = bytes.split_first_chunk()?;
        let (blocks, rest) = blocks.as_chunks();
        (rest.is_empty() && !blocks.is_empty()).then(|| PagesHead {
            complete: Lsn::from_raw(u64::from_le_bytes(*complete)),
            blocks: blocks.iter().copied().map(u32::from_le_bytes).collect(),
        })
    }
}

/// A numbered question.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BrokerRequest {
    /// Repeated in the answer.
    pub number: u32,
    /// What is asked.
    pub question: BrokerQuestion,
}

/// How an answer went.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub enum Status {
    /// As asked.
    Ok = 0,
    /// The fork does not exist.
    Absent = 1,
    /// The payload is an error text: nothing could be read (SQLSTATE 58030).
    ReadFailed = 2,
    /// The payload is an error text: what was read is wrong (SQLSTATE XX001).
    Corrupt = 3,
    /// The payload is an error text: another instance holds the volume (SQLSTATE 57P01).
    Fenced = 4,
}

/// The fixed part of an answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AnswerHeader {
    /// Of the request.
    pub number: u32,
    /// How it went.
    pub status: Status,
    /// Blocks of the fork, for [`BrokerQuestion::ForkBlocks`]; how many forks, for [`BrokerQuestion::ListForks`]; how many
    /// pages, for [`BrokerQuestion::ReadPage`]; otherwise zero.
    pub value: u32,
    /// Bytes that follow.
    pub payload_bytes: u32,
}

/// Bytes that are no broker message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BrokerError {
    /// Unknown kind of request.
    #[error("unknown kind of broker request: {0}")]
    UnknownKind(u8),
    /// Unknown status of answer.
    #[error("unknown status of broker answer: {0}")]
    UnknownStatus(u8),
    /// More payload than any answer has.
    #[error("broker answer announces {0} bytes, more than any has")]
    PayloadTooLong(u32),
}

const READ_PAGE: u8 = 1;
const FORK_BLOCKS: u8 = 2;
const LIST_FORKS: u8 = 3;
const READ_AHEAD: u8 = 4;
const TOPOLOGY: u8 = 5;
const RELOAD: u8 = 6;
const STALL: u8 = 7;
const RELEASE_RESERVE: u8 = 8;

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
}

impl BrokerRequest {
    /// Its bytes.
    pub fn encode(&self) -> [u8; REQUEST_BYTES] {
        let mut bytes = [0; REQUEST_BYTES];
        let numbers = |kind, [tablespace, database, relation]: [u32; 3]| {
            (
                kind,
                RelationKey {
                    tablespace,
                    database,
                    relation,
                }
                .fork(0),
                0,
                0,
                Lsn::ZERO,
            )
        };
        let (kind, fork, count, block, needed) = match self.question {
            BrokerQuestion::Topology => numbers(TOPOLOGY, [0; 3]),
            BrokerQuestion::ReleaseReserve => numbers(RELEASE_RESERVE, [0; 3]),
            BrokerQuestion::Direct(Directive::Reload) => numbers(RELOAD, [0; 3]),
            BrokerQuestion::Direct(Directive::Stall {
                session,
                percent,
                seconds,
            }) => numbers(STALL, [session, percent, seconds]),
            BrokerQuestion::ReadPage {
                key,
                needed,
                count,
                together,
            } => {
                bytes[40..42].copy_from_slice(&together.to_le_bytes());
                (READ_PAGE, key.fork, count, key.block, needed)
            }
            BrokerQuestion::ReadAhead { key, count } => (READ_AHEAD, key.fork, count, key.block, Lsn::ZERO),
            BrokerQuestion::ForkBlocks { fork, needed } => (FORK_BLOCKS, fork, 0, 0, needed),
            BrokerQuestion::ListForks {
                tablespace,
                database,
                after,
            } => {
                bytes[32..36].copy_from_slice(&tablespace.unwrap_or(0).to_le_bytes());
                bytes[36..40].copy_from_slice(&database.unwrap_or(0).to_le_bytes());
                (LIST_FORKS, after, 0, 0, Lsn::ZERO)
            }
        };
        bytes[0..4].copy_from_slice(&self.number.to_le_bytes());
        bytes[4] = kind;
        bytes[5] = fork.fork;
        bytes[6..8].copy_from_slice(&count.to_le_bytes());
        bytes[8..12].copy_from_slice(&fork.relation.tablespace.to_le_bytes());
        bytes[12..16].copy_from_slice(&fork.relation.database.to_le_bytes());
        bytes[16..20].copy_from_slice(&fork.relation.relation.to_le_bytes());
        bytes[20..24].copy_from_slice(&block.to_le_bytes());
        bytes[24..32].copy_from_slice(&needed.raw().to_le_bytes());
        bytes
    }

    /// The request in `bytes`.
    pub fn decode(bytes: &[u8; REQUEST_BYTES]) -> Result<BrokerRequest, BrokerError> {
        let relation = RelationKey {
            tablespace: u32_at(bytes, 8),
            database: u32_at(bytes, 12),
            relation: u32_at(bytes, 16),
        };
        let fork = relation.fork(bytes[5]);
        let needed = u64::from(u32_at(bytes, 28)) << 32 | u64::from(u32_at(bytes, 24));
        let question = match bytes[4] {
            READ_PAGE => BrokerQuestion::ReadPage {
                key: fork.page(u32_at(bytes, 20)),
                needed: Lsn::from_raw(needed),
                count: u16::from_le_bytes([bytes[6], bytes[7]]),
                together: u16::from_le_bytes([bytes[40], bytes[41]]),
            },
            READ_AHEAD => BrokerQuestion::ReadAhead {
                key: fork.page(u32_at(bytes, 20)),
                count: u16::from_le_bytes([bytes[6], bytes[7]]),
            },
            FORK_BLOCKS => BrokerQuestion::ForkBlocks {
                fork,
                needed: Lsn::from_raw(needed),
            },
            LIST_FORKS => {
                let wanted = |at| Some(u32_at(bytes, at)).filter(|number| *number != 0);
                BrokerQuestion::ListForks {
                    tablespace: wanted(32),
                    database: wanted(36),
                    after: fork,
                }
            }
            TOPOLOGY => BrokerQuestion::Topology,
            RELEASE_RESERVE => BrokerQuestion::ReleaseReserve,
            RELOAD => BrokerQuestion::Direct(Directive::Reload),
            STALL => BrokerQuestion::Direct(Directive::Stall {
                session: u32_at(bytes, 8),
                percent: u32_at(bytes, 12),
                seconds: u32_at(bytes, 16),
            }),
            kind => return Err(BrokerError::UnknownKind(kind)),
        };
        Ok(BrokerRequest {
            number: u32_at(bytes, 0),
            question,
        })
    }
}

impl AnswerHeader {
    /// Its bytes.
    pub fn encode(&self) -> [u8; ANSWER_HEADER_BYTES] {
        let mut bytes = [0; ANSWER_HEADER_BYTES];
        bytes[0..4].copy_from_slice(&self.number.to_le_bytes());
        bytes[4] = self.status as u8;
        bytes[8..12].copy_from_slice(&self.value.to_le_bytes());
        bytes[12..16].copy_from_slice(&self.payload_bytes.to_le_bytes());
        bytes
    }

    /// The header in `bytes`.
    pub fn decode(bytes: &[u8; ANSWER_HEADER_BYTES]) -> Result<AnswerHeader, BrokerError> {
        let status = match bytes[4] {
            0 => Status::Ok,
            1 => Status::Absent,
            2 => Status::ReadFailed,
            3 => Status::Corrupt,
            4 => Status::Fenced,
            other => return Err(BrokerError::UnknownStatus(other)),
        };
        let payload_bytes = u32_at(bytes, 12);
        if payload_bytes as usize > ANSWER_PAYLOAD_BYTES_MAX {
            return Err(BrokerError::PayloadTooLong(payload_bytes));
        }
        Ok(AnswerHeader {
            number: u32_at(bytes, 0),
            status,
            value: u32_at(bytes, 8),
            payload_bytes,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_and_answers_read_back() {
        let fork = RelationKey {
            tablespace: 1663,
            database: 5,
            relation: 16384,
        }
        .fork(0);
        let needed = Lsn::from_raw(0x1_0000_0028);
        for question in [
            BrokerQuestion::ReadPage {
                key: fork.page(7),
                needed,
                count: 32,
                together: 16,
            },
            BrokerQuestion::ReadAhead {
                key: fork.page(7),
                count: 3,
            },
            BrokerQuestion::ForkBlocks { fork, needed },
            BrokerQuestion::ListForks {
                tablespace: None,
                database: Some(5),
                after: fork,
            },
            BrokerQuestion::ListForks {
                tablespace: Some(1664),
                database: None,
                after: fork,
            },
        ] {
            let request = BrokerRequest { number: 9, question };
            assert_eq!(BrokerRequest::decode(&request.encode()), Ok(request));
        }
        let size = ForkSize { fork, blocks: 77 };
        assert_eq!(ForkSize::decode(&size.encode()), Some(size));
        let mut wrong = size.encode();
        wrong[13] = 1;
        assert_eq!(ForkSize::decode(&wrong), None, "no fork has number 256");
        let head = PagesHead {
            complete: needed,
            blocks: vec![7, 9],
        };
        let encoded = head.encode();
        assert_eq!(encoded.len(), PagesHead::bytes_of(2));
        assert_eq!(PagesHead::decode(&encoded), Some(head));
        assert_eq!(PagesHead::decode(&encoded[..14]), None);
        assert_eq!(PagesHead::decode(&encoded[..8]), None, "no page");
        let header = AnswerHeader {
            number: 9,
            status: Status::Absent,
            value: 3,
            payload_bytes: 1,
        };
        assert_eq!(AnswerHeader::decode(&header.encode()), Ok(header));
        let mut wrong = header.encode();
        wrong[12..16].copy_from_slice(&u32::MAX.to_le_bytes());
        assert_eq!(AnswerHeader::decode(&wrong), Err(BrokerError::PayloadTooLong(u32::MAX)));
    }
}

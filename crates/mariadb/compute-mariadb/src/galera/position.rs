//! How far a volume is in Galera's order of commits.
//!
//! InnoDB writes the position into the header of a rollback segment, in the mini-transaction that commits. Commits reach the redo
//! log in Galera's order, so a volume has all commits up to the highest position in those headers.
//!
//! Source: trx0sys.h, trx0rseg.cc and wsrep_xid.cc of MariaDB 10.11.

use std::io;
use std::rc::Rc;

use compute::pages::PageSource;
use innodb_log::PageId;
use innodb_log::page::Page;
use innodb_volume::FileId;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

/// The page that lists the headers, each as a tablespace and a page number.
const LIST_PAGE: PageId = PageId { space: 0, block: 5 };
const LIST: std::ops::Range<usize> = 56..56 + 128 * 8;
/// Where a header has its XID, which consists of this prefix, a version and the position.
const XID: usize = 4708;
const XID_PREFIX: &[u8] = b"WSREPXi";
const READS_MAX: usize = 32;

/// A position in one of Galera's histories.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Position {
    history: [u8; 16],
    /// It rises with each commit, each DDL statement and each change of the members.
    pub sequence: u64,
}

impl Position {
    /// `None` if the position is undefined.
    pub(super) fn decode(bytes: &[u8]) -> Option<Position> {
        let (history, rest) = bytes.split_first_chunk()?;
        let sequence = i64::from_le_bytes(*rest.first_chunk()?).try_into().ok()?;
        Some(Position {
            history: *history,
            sequence,
        })
    }

    /// The history as a UUID.
    pub(super) fn uuid(&self) -> String {
        let digits = format!("{:032x}", u128::from_be_bytes(self.history));
        [0..8, 8..12, 12..16, 16..20, 20..32]
            .map(|range| &digits[range])
            .join("-")
    }
}

/// The sequence number of a volume. It is 0 if Galera has never run on it.
pub async fn recorded_sequence(source: Rc<PageSource>) -> io::Result<u64> {
    let list = read(source.clone(), LIST_PAGE).await?;
    let headers = list[LIST].as_chunks().0.iter().map(|entry| u64::from_be_bytes(*entry));
    let headers = headers.map(|entry| PageId {
        space: (entry >> 32) as u32,
        block: entry as u32,
    });
    let mut highest = 0;
    for headers in Vec::from_iter(headers.filter(|header| header.block != u32::MAX)).chunks(READS_MAX) {
        let mut reads = JoinSet::new();
        for header in headers {
            reads.spawn_local(read(source.clone(), *header));
        }
        for header in reads.join_all().await {
            let position = header?[XID..]
                .strip_prefix(XID_PREFIX)
                .and_then(|rest| Position::decode(&rest[1..]));
            highest = highest.max(position.map_or(0, |position| position.sequence));
        }
    }
    Ok(highest)
}

async fn read(source: Rc<PageSource>, page: PageId) -> io::Result<Box<Page>> {
    let pages = source
        .read(FileId::page_of(page), 1, source.durable())
        .await
        .map_err(io::Error::other)?;
    Page::try_from(pages[0].bytes()).map(Box::new).map_err(io::Error::other)
}

//! The tablespaces that DDL may have left half made or half dropped.
//!
//! InnoDB removes the file of a table whose making it rolls back, or whose dropping it completes, only if it has that tablespace
//! open. Its recovery opens those that the log names, so the fresh log names these.

use std::collections::BTreeSet;
use std::io;

use compute::pages::PageSource;
use compute_innodb::directory::Directory;
use compute_innodb::pages;
use innodb_log::PageId;
use innodb_log::page::Page;
use innodb_redo::dictionary::{self, HEADER_BLOCK, Index};
use innodb_volume::FileId;

/// A transaction that makes a table under its own name is short: it is among the last so many that have changed the dictionary.
const TRANSACTIONS_MAX: usize = 32;
/// InnoDB reads no mini-transaction of more than a mebibyte.
const TABLESPACES_MAX: usize = 1024;
/// In the names of the tables that long statements fill.
const UNFINISHED: &[u8] = b"/#sql";

/// All indexes that InnoDB knows. A dictionary whose pages lead in a circle has more than `pages_max`.
pub(crate) async fn indexes(source: &PageSource, pages_max: u64) -> io::Result<Vec<Index>> {
    let read = async |block| {
        let read = pages::read(source, FileId::page_of(PageId { space: 0, block }), 1).await;
        Page::try_from(read.map_err(io::Error::other)?[0].bytes()).map_err(io::Error::other)
    };
    let (mut indexes, mut block) = (
        Vec::new(),
        dictionary::root(&read(HEADER_BLOCK).await?).map_err(io::Error::other)?,
    );
    for _ in 0..pages_max {
        match dictionary::read(&read(block).await?, &mut indexes).map_err(io::Error::other)? {
            Some(next) => block = next,
            None => return Ok(indexes),
        }
    }
    Err(io::Error::other("the pages of InnoDB's dictionary lead in a circle"))
}

/// Each with its path.
pub(crate) fn tablespaces<'a>(indexes: &[Index], directory: &'a Directory) -> Vec<(u32, &'a [u8])> {
    let transactions: BTreeSet<u64> = indexes.iter().map(|index| index.transaction).collect();
    let earliest = transactions
        .into_iter()
        .nth_back(TRANSACTIONS_MAX - 1)
        .unwrap_or(0)
        .max(1);
    let is_unsettled = |index: &&Index| index.is_dropped || earliest <= index.transaction;
    let spaces: BTreeSet<u32> = indexes.iter().filter(is_unsettled).map(|index| index.space).collect();
    let named = directory.entries().iter().rev().filter_map(|(file, entry)| match file {
        FileId::Tablespace(space @ 1..) => Some((*space, &entry.path[..])),
        _ => None,
    });
    let is_unfinished = |path: &[u8]| path.windows(UNFINISHED.len()).any(|part| part == UNFINISHED);
    named
        .filter(|(space, path)| spaces.contains(space) || is_unfinished(path))
        .take(TABLESPACES_MAX)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropped_unfinished_and_the_newest_tables_are_named_and_no_others() {
        let (mut directory, mut indexes) = (Directory::default(), Vec::new());
        for space in 1..=100 {
            let path = format!("./shop/{}{space}.ibd", if space == 5 { "#sql-alter-" } else { "t" });
            directory.announce(space, &path.as_bytes()[2..]);
            directory.made(&path.as_bytes()[2..], false);
            indexes.push(Index {
                space,
                transaction: space.into(),
                is_dropped: space == 3,
            });
        }
        let named: Vec<u32> = tablespaces(&indexes, &directory)
            .into_iter()
            .map(|(space, _)| space)
            .collect();
        assert_eq!(named, (69..=100).rev().chain([5, 3]).collect::<Vec<_>>());
    }
}

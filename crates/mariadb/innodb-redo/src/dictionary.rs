//! The rows of InnoDB's table of indexes, `SYS_INDEXES`, as its pages in tablespace 0 have them.

use innodb_page::bytes::{HEADER_END, NEIGHBOURS, OUTSIDE, get, range};
use innodb_page::index::LEVEL;
use innodb_page::rows::{DELETE_MARK, Format};
use innodb_page::{Malformed, Page};

use crate::rows::redundant_field;

/// The page that names the root of the table,
pub const HEADER_BLOCK: u32 = 7;
/// and where.
const ROOT: usize = HEADER_END + 44;
/// Of a row on a leaf, behind its key: who changed it last, and the index's tablespace. Above the leaves: the page below.
const TRANSACTION_FIELD: usize = 2;
const SPACE_FIELD: usize = 7;
const CHILD_FIELD: usize = 2;
/// More than a page has.
const ROWS_MAX: usize = 2048;

/// One index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Index {
    /// Its tablespace.
    pub space: u32,
    /// The transaction that made or dropped it.
    pub transaction: u64,
    /// It is dropped, or about to be.
    pub is_dropped: bool,
}

fn number(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// The table's root, as the page with [`HEADER_BLOCK`] names it.
pub fn root(header: &Page) -> Result<u32, Malformed> {
    Ok(number(&header[range(ROOT, 4)?]) as u32)
}

/// Appends the indexes on a page of the table, and answers which page is the next: its first child, or the leaf to its right.
pub fn read(page: &Page, indexes: &mut Vec<Index>) -> Result<Option<u32>, Malformed> {
    let format = Format::Redundant;
    let mut row = format.next(page, format.infimum())?;
    if get(page, LEVEL)? != 0 {
        return Ok(Some(number(redundant_field(page, row, CHILD_FIELD)?) as u32));
    }
    for _ in 0..ROWS_MAX {
        if row == format.supremum() {
            let right = number(&page[range(NEIGHBOURS + 4, 4)?]) as u32;
            return Ok((right != u32::MAX).then_some(right));
        }
        indexes.push(Index {
            space: number(redundant_field(page, row, SPACE_FIELD)?) as u32,
            transaction: number(redundant_field(page, row, TRANSACTION_FIELD)?),
            is_dropped: format.flags(page, row)? & DELETE_MARK != 0,
        });
        row = format.next(page, row)?;
    }
    Err(OUTSIDE)
}

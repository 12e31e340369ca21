//! The layout of InnoDB's pages, as far as MariaDB and MySQL share it. Each server has its own redo log on top of it.
//!
//! | module | job |
//! |---|---|
//! | [`bytes`] | checked access to any page, and the header that all pages have |
//! | [`rows`] | the header of a row |
//! | [`index`], `slots` | a page of an index, and its directory |
//! | [`undo`] | a page of the undo log |
//!
//! Invariant: a page with any content gives a result or an error, never a panic.

pub mod bytes;
pub mod index;
pub mod rows;
mod slots;
pub mod undo;

/// `innodb_page_size`.
pub const PAGE_BYTES: usize = 16 << 10;

/// One page.
pub type Page = [u8; PAGE_BYTES];

/// A log record that cannot be read, or does not fit its page.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct Malformed(pub &'static str);

/// A page of a tablespace.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct PageId {
    /// The tablespace's number: 0 is `ibdata1`.
    pub space: u32,
    /// The page's number in it.
    pub block: u32,
}

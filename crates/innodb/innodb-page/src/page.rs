//! A page, its identity, and the error of every access to it.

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

//! The layout of InnoDB's pages, as far as MariaDB and MySQL share it. Each server has its own redo log on top of it.
//!
//! | module | job |
//! |---|---|
//! | [`bytes`] | checked access to any page, and the header that all pages have |
//! | [`rows`] | the header of a row |
//! | [`index`], `slots` | a page of an index, and its directory |
//! | [`undo`] | a page of the undo log |
//! | [`number`] | the numbers of MariaDB's log, which the volume's records have too |
//!
//! Invariant: a page with any content gives a result or an error, never a panic.

pub mod bytes;
pub mod index;
pub mod number;
mod page;
pub mod rows;
mod slots;
pub mod undo;

pub use page::{Malformed, PAGE_BYTES, Page, PageId};

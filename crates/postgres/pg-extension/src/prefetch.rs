//! Prefetching for B-tree scans, which PostgreSQL reads one page at a time (`docs/internals/prefetching.md`).
//!
//! Invariants:
//! - A statement has the rows, the order and the errors that it has without this module.
//! - Nothing is prefetched for the first row of a scan, or while the process finds its pages in the caches.

mod btree;
mod btree_page;
mod harmless;
pub mod index_scans;
mod inner_scan;
mod nested_loops;
mod pace;
pub mod plans;

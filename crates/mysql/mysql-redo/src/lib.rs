//! Applies the records of MySQL's redo log to pages (`docs/internals/formats/mysql-log.md`).
//!
//! | module | job |
//! |---|---|
//! | `apply` | what each record does |
//! | `layout` | how long a row is, and where its fields are |
//! | `index_page` | inserting and removing rows |
//! | `update` | overwriting fields |
//! | `undo` | the headers of undo logs |
//! | `volume` | the engine of the storage nodes |
//!
//! Invariants:
//! - The result has the bytes of the running server's page, including the unused ones. Only the LSN and the checksums may differ.
//! - A record that does not fit its page is an error, never a panic.

mod apply;
mod index_page;
mod layout;
mod undo;
mod update;
mod volume;

pub use apply::apply;
pub use volume::MySql;

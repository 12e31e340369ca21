//! Decodes InnoDB's redo log, as MySQL 8.4 writes it (`docs/internals/formats/mysql-log.md`).
//!
//! | module | job |
//! |---|---|
//! | `block` | the blocks of 512 bytes, and how LSNs count them |
//! | [`file`](mod@file) | the header of a file, and the log that a server starts on |
//! | [`page`] | the checksums of a page |
//! | `tail` | from blocks to complete mini-transactions |
//! | `record`, `record_type` | their records |
//! | `change` | what a record does to a page |
//! | `index` | the description of an index, which the records for rows carry |
//! | `input` | numbers and strings |
//!
//! Invariants:
//! - Decoders are total.
//! - A record has no length, so nothing is returned from behind one that is not understood.

mod block;
mod change;
pub mod file;
mod index;
mod input;
pub mod page;
mod record;
mod record_type;
mod tail;

pub use block::{BLOCK_BYTES, Block};
pub use change::{Change, NewRow, NewRows, RowChange, SystemFields, UpdatedField, UpdatedFields};
pub use index::{Field, Index, Length};
pub use input::DecodeError;
pub use record::{Body, FileChange, Record, Records, TableMetadata};
pub use record_type::RecordType;
pub use tail::{MiniTransaction, Tail, TailError};

//! The bytes of InnoDB's redo log, as MariaDB 10.11 writes them (`docs/internals/formats/mariadb.md`).
//!
//! | module | job |
//! |---|---|
//! | `record` | a mini-transaction, and its records |
//! | `file` | where an LSN is in the circular file, and a file that needs no recovery |
//! | `tail` | from writes of whole blocks to the mini-transactions that are new in them |
//! | [`page`] | what InnoDB puts on a page when it writes it, and does not log |
//!
//! Invariant: decoders are total. An LSN here is InnoDB's, a count of bytes, and never the volume's.

mod file;
pub mod page;
mod record;
mod tail;

pub use file::{BLOCK_BYTES, LogFile, RECORDS_OFFSET};
pub use innodb_page::{Malformed, PageId, number};
pub use record::{Body, FileChange, MiniTransaction, Operation, Record, Records};
pub use tail::{Tail, TailError, Taken};

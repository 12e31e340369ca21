//! Partial aggregates in one flat form, which serves for hash tables, for the answers of storage nodes and for temporary files.
//!
//! Invariants:
//! - Two keys belong to one group exactly if their words are equal.
//! - A group may consist of any number of records, because PostgreSQL's `Finalize Aggregate` combines them. A state that cannot take
//!   a value is therefore never an error: the value gets a record of its own.

pub mod key;
mod record;
mod state;
mod table;

pub use key::Field;
pub use record::{Record, Records, Shape};
pub use state::{Fold, State};
pub(crate) use table::{Entry, Table};

/// The unit of a record: a little-endian number, or eight bytes of a text.
pub type Word = [u8; 8];

const ZERO: Word = [0; 8];

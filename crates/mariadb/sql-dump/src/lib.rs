//! Turns a dump of MySQL or MariaDB into statements that a cluster of either accepts.
//!
//! | Module | Purpose |
//! |---|---|
//! | `dump` | Decides which statements run, and notices a truncated dump. |
//! | `splitter`, `lexer`, `statement` | Cut the stream into statements, and those into tokens. |
//! | `variables` | Follows and filters `SET`. |
//! | `tables`, `expressions`, `collations`, `literals` | Map the clauses that MariaDB or Borealis lacks. |
//! | `report`, `error` | What the user is told. |
//!
//! Invariants:
//! - A statement that changes rows is passed on byte for byte, or skipped as a whole.
//! - Everything that is mapped or skipped is in the report.
//! - Only one statement is in memory, and the result does not depend on how the stream is cut into reads.

mod collations;
pub mod config;
mod dump;
mod error;
mod expressions;
mod lexer;
mod literals;
mod report;
mod splitter;
mod statement;
mod tables;
#[cfg(test)]
mod tests;
mod variables;

pub use dump::{Dump, Step};
pub use error::{DumpError, Problem};
pub use lexer::Syntax;
pub use report::{Action, Finding, Report};
pub use variables::{INITIAL_SETTINGS, Server};

//! The evaluator of parallel query: filters, projections and aggregates on PostgreSQL's heap pages, one page at a time.
//!
//! The same code runs in a backend, for cached pages, and in a storage node, for the others.
//!
//! Invariants:
//! - The evaluator raises no SQL error and never approximates. It hands back a page that it cannot decide exactly, and
//!   PostgreSQL's executor then processes all of that page.
//! - A page that is handed back changes no group.
//! - Any page and any program give a result or an error, in bounded time and memory.

pub mod answer;
pub mod bloom;
mod bound;
pub mod codec;
pub mod config;
pub mod context;
mod datum;
pub mod evaluator;
pub mod groups;
mod jsonb;
pub mod merge;
pub mod numeric;
pub mod outcome;
pub mod page;
pub mod partial_state;
pub mod placement;
pub mod program;
pub mod pushdown;
pub mod rows;
mod scanner;
pub mod snapshot;
pub mod time;
pub mod value;
pub mod verdicts;
mod visibility;

pub use scanner::HeapScanner;

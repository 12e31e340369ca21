//! `Custom Scan (Parallel Query Aggregate)`: partial aggregation of a table by the evaluator.
//!
//! ```text
//! Finalize Aggregate
//!   [Gather, and an Append of partitions]
//!     Custom Scan (Parallel Query Aggregate)
//!       Partial Aggregate
//!         Seq Scan of the pages that were handed back
//! ```
//!
//! The node returns the same partial states as PostgreSQL's `Partial Aggregate`, so PostgreSQL merges the groups, computes the
//! averages and applies `HAVING`.
//!
//! Invariants:
//! - Each page contributes either to the evaluator's groups or to those of the `Partial Aggregate`, once.
//! - A key may be returned any number of times, so neither side needs to hold all groups.

mod datums;
mod execution;
mod outputs;
mod paths;
mod plan;
mod tables;
mod target;

pub use paths::add_paths;
pub use plan::{is_plan, register};

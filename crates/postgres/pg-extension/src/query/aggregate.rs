//! `Custom Scan (Parallel Query Aggregate)`: partial aggregation of a table by the evaluator.
//!
//! ```text
//! Finalize Aggregate
//!   [Gather, or a Custom Scan (Parallel Query Merge), or joins with other tables]
//!     [Append of partitions]
//!       Custom Scan (Parallel Query Aggregate)
//!         Partial Aggregate
//!           Seq Scan of the pages that were handed back
//! ```
//!
//! The node returns the same partial states as PostgreSQL's `Partial Aggregate`, so PostgreSQL merges the groups, computes the
//! averages and applies `HAVING`.
//!
//! Invariants:
//! - Each page contributes either to the evaluator's groups or to those of the `Partial Aggregate`, once.
//! - A key may be returned any number of times, so neither side needs to hold all groups.

mod datums;
mod estimates;
mod execution;
mod files;
mod joins;
mod merge;
mod merge_filter;
mod outputs;
mod paths;
mod plan;
mod scans;
mod tables;
mod target;

pub use merge::set_consumer;
pub use paths::add_paths;
pub use plan::{finish_merges, is_plan, merges_count, register};

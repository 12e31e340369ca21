//! Performance Insights and metering: records the load and the usage of each instance, and reports on them.
//!
//! The API process runs the [`Samplers`] of its host's instances. A report reads this host's files, and asks the other hosts for theirs.
//!
//! Invariants:
//! - No database connection is opened. The engines' libraries supply the samples, without literals.
//! - A crash at any point counts nothing twice: the files alone say what has been metered and rolled up.

pub mod config;
mod cost;
mod history;
mod load;
mod meter;
mod prices;
mod record;
mod sampler;
mod samplers;
mod selection;
mod summary;
mod window;

pub use cost::{acu_seconds_today, cost};
pub use load::{load, query_text};
pub use load_sample::Counters;
pub use meter::billable_writes;
pub use samplers::{Samplers, maintain};
pub use summary::answer_other_hosts;

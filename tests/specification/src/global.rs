//! Switchover, failover and removal in a global database. Each region's volume is one log here, which the main model justifies.
//!
//! Invariants:
//! - A message that has been sent can arrive at any later time, any number of times, or never.
//! - An epoch holder can crash at any step. Otherwise it continues its duty, whatever the record says, until it is fenced.

mod configuration;
mod decisions;
mod properties;
mod state;
mod steps;

pub use configuration::{Bug, GlobalModel, Orders};
pub use properties::Property;
pub use steps::Step;

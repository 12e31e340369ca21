//! Alarms: their records, their defaults, and their evaluation.

mod decision;
mod defaults;
mod evaluator;
mod registry;
mod validation;

pub use evaluator::Evaluator;
pub use registry::Registry;

//! `Custom Scan (Parallel Query)`, which returns the rows of a sequential scan in the same order.

mod executor;
pub mod expressions;
mod path;
pub mod slot;

pub use executor::set_sort;
pub use path::{evaluates_all_conditions, is_path, register, replace_sequential_paths};

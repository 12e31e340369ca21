//! `Custom Scan (Parallel Query)`, which returns the rows of a sequential scan in the same order.

mod executor;
mod expressions;
pub mod jit;
mod path;
pub mod slot;

pub use path::{is_path, register, replace_sequential_paths};

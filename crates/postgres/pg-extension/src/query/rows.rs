//! `Custom Scan (Parallel Query)`, which returns the rows of a sequential scan in the same order.

mod executor;
mod expressions;
mod path;
mod slot;

pub use executor::{add_join_keys, is_node, set_bloom_filter};
pub use path::{is_path, register, replace_sequential_paths};

//! Memory that all processes of the server share.

pub mod cache_memory;
pub mod counters;
pub mod fixed_table;
pub mod huge_pages;
pub mod shared_memory;

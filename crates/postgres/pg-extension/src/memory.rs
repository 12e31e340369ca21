//! Memory that all processes of the server share.

pub mod buffer_runs;
pub mod buffers;
pub mod cache_memory;
pub mod client_states;
pub mod counters;
pub mod fixed_table;
pub mod huge_pages;
pub mod resizing;
pub mod shared_memory;
pub mod sizing;

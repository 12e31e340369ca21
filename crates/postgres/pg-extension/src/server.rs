//! Access to the PostgreSQL server that hosts the library: its errors, catalogs, memory and process state, and the means to patch it.

pub mod async_commits;
pub mod builtin_functions;
pub mod c_string;
pub mod catalog;
pub mod contexts;
pub mod elevation;
pub mod errors;
pub mod isolation;
pub mod library_names;
pub mod lists;
pub mod log_position;
pub mod memory_access;
pub mod nodes;
pub mod own_transaction;
pub mod parent_death;
pub mod pending_error;
pub mod postmaster;
pub mod process;
pub mod process_local;
pub mod self_check;
pub mod shared_catalogs;
pub mod timeouts;
pub mod transaction;
pub mod unguarded;
pub mod wait_events;
pub mod wait_set;

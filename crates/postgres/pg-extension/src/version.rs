//! What differs between PostgreSQL's major versions, with a file for each topic. No other module but `binding` has a `cfg` for them.

pub mod access;
pub mod backends;
pub mod caches;
pub mod copy;
pub mod current;
pub mod executor;
pub mod explain;
pub mod flush_wakeup;
pub mod heap_scans;
pub mod indexes;
pub mod login;
pub mod md;
pub mod planner;
pub mod random;
pub mod read_streams;
pub mod relations;
pub mod replay;
pub mod roles;
pub mod saved_columns;
pub mod scram;
pub mod settings;
pub mod slru;
pub mod smgr;
pub mod statistics;
pub mod sync_queue;
pub mod tuples;

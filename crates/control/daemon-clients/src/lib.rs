//! The requests that a directory's daemons answer, and the clients that send them.
//!
//! Invariant: it links neither the proxy, nor an engine, nor the storage node.

pub mod agent_protocol;
pub mod audit;
pub mod auto_pause;
pub mod broadcast;
pub mod daemon;
pub mod frozen;
pub mod host_queries;
pub mod keys;
pub mod log_files;
pub mod probe;
pub mod resume;
pub mod scrape;
pub mod wait;
mod wrapped_keys;
pub mod writers;

//! Outgoing logical replication.

mod consumers;
mod failures;
mod slots;

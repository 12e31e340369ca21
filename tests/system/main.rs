//! Whole-system tests: real processes, real PostgreSQL, real kill -9. They are one program, so that they are linked once.
//! Each module is an area that `make test AREA=name` runs.

mod api;
mod backup;
mod control;
mod encryption;
mod failover;
mod global;
mod hosts;
mod integrations;
mod migration;
mod network;
mod operations;
mod pooling;
mod postgresql;
mod query;
mod readers;
mod replication;
mod scaling;
mod security;
mod sessions;
mod storage;
mod time;
mod versions;

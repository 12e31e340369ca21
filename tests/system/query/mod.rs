//! Parallel query: the answers of PostgreSQL's own executor, wherever the pages are evaluated.

mod aggregates;
mod answers;
mod differential;
mod faults;
mod joins;
mod many_groups;
mod pages;
mod planner;
mod scans;
pub mod server;
mod settings;
mod tpch;

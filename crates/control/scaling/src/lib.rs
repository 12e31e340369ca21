//! Decides how a cluster follows its load.
//!
//! Invariant: this crate has no clock, socket, file or thread. Time arrives as an argument.

pub mod budget;
pub mod capacity;
pub mod cpu;
pub mod readers;

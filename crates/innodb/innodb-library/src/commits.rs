//! Holds everything that depends on a commit until it is durable.
//!
//! Each library keeps a committing transaction locked and invisible during the one wait that decides it (`groups`). If another
//! transaction waits for those locks, that wait ends early. Every session therefore notes the tables that it uses (`tracking`), and holds
//! its output until their early commits are durable (`dependencies`). Engines without transactions have no such wait, so their statements
//! wait before they answer (`other_engines`). `docs/internals/early-lock-release.md` has the design.
//!
//! Invariants:
//! - A commit returns only when it is durable.
//! - Readers and Galera's writers commit like a stock server.

pub mod dependencies;
pub mod foreign_keys;
pub mod groups;
mod obstacles;
mod other_engines;
pub mod settings;
pub mod tracking;

//! The major versions of PostgreSQL.

mod choice;
mod sessions;
mod upgrades;

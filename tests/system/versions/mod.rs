//! The major versions of PostgreSQL.

mod choice;
mod upgrades;
mod sessions;

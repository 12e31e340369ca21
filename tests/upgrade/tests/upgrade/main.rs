//! Compatibility with the last release: its stored data opens, and its commands, JSON fields and metrics still exist.
//!
//! `tests/upgrade/record-release.sh` recorded the files in `releases/` with the program of that release.

mod commands;
mod first_release;
mod migration;
mod output;
mod stored_data;

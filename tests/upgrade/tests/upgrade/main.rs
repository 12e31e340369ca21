//! Compatibility with the releases: their stored data opens, and their commands, JSON fields and metrics still exist.
//!
//! `tests/upgrade/record-release.sh` records a folder of `releases/` with the program of that release. The folder of 0.1.0 has only
//! one directory of PostgreSQL, which `first_release` unpacks.

mod commands;
mod first_release;
mod installation;
mod migration;
mod one_host;
mod output;
mod recording;
mod stored_data;
mod three_hosts;

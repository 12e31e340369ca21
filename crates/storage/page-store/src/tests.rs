//! The store against a naive model, and its answers to bad disks.

mod archived;
mod compaction;
mod copies;
mod damage;
mod dead_versions;
mod encrypted;
mod full_disk;
mod given;
mod history;
mod indexes;
mod journal;
mod journal_limit;
mod journal_repair;
mod log;
mod pages;
mod repair;
mod rest;
mod runs;
mod scrub;
mod sharing;
mod sparse;
mod sustained;
mod tails;
mod toy;
mod windows;
mod world;

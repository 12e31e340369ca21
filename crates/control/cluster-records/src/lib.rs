//! A directory's layout, and the records that describe its clusters and hosts in files and in the metadata store.
//!
//! Invariant: it links neither the proxy, nor an engine, nor the storage node.

pub mod access_keys;
pub mod addresses;
pub mod api_keys;
pub mod authority;
pub mod backup;
pub mod cluster_cache;
pub mod crash_points;
pub mod engine_name;
pub mod events;
pub mod files;
pub mod global;
pub mod hosts;
pub mod iam;
pub mod identity;
pub mod layout;
pub mod links;
pub mod locations;
pub mod metadata;
pub mod moved_hosts;
pub mod network;
pub mod place;
pub mod previous_volumes;
pub mod primary_settings;
pub mod programs;
pub mod records;
pub mod region_files;
pub mod regions;
pub mod restrictions;
pub mod software;
pub mod upgrade;
mod urls;
pub mod validation;
pub mod writer_slots;

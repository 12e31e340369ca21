//! A cluster's directory: its layout, its configuration, and how its daemons are reached.

pub mod agent_protocol;
pub mod agent_settings;
pub mod authority;
pub mod backup;
pub mod crash_points;
pub mod daemon;
pub mod desired;
pub mod engine_name;
pub mod engines;
pub mod events;
pub mod files;
pub mod frozen;
pub mod hosts;
pub mod identity;
pub mod layout;
pub mod links;
pub mod locations;
pub mod maintenance;
pub mod network;
pub mod place;
pub mod probe;
pub mod records;
pub mod settings_bundle;
pub mod setup;
pub mod shared_files;
pub mod validation;

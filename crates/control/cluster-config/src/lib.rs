//! A cluster's directory: its layout, its configuration, and how its daemons are reached.

pub mod agent_protocol;
pub mod agent_settings;
pub mod asking;
pub mod engine_name;
pub mod engines;
pub mod files;
pub mod frozen;
pub mod layout;
pub mod maintenance;
pub mod network;
pub mod place;
pub mod settings_bundle;
pub mod setup;
pub mod surface;

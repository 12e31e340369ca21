//! Sets up a cluster's directory, and configures its daemons and engines.

pub mod admission;
pub mod agent_settings;
pub mod api;
pub mod autoscaling;
pub mod capacity;
pub mod description;
pub mod desired;
pub mod engines;
pub mod first_settings;
pub mod installed;
pub mod isolation;
pub mod maintenance;
pub mod metadata_key;
mod optional_file;
pub mod parameters;
pub mod passwords;
pub mod self_test;
pub mod settings_bundle;
pub mod setup;
pub mod shared_files;
mod shared_volumes;
pub mod stored_settings;
pub mod temporary;
pub mod this_host;

#[cfg(test)]
mod tests;

//! Commands, settings, logs, metrics and the cluster directory.

mod alter_system;
mod commands;
mod config;
mod crash_check;
mod directories;
mod doctor;
mod first_light;
mod half_way_import;
mod hardened_hosts;
mod health;
mod instance_operations;
mod metrics;
mod ownership;
mod password;
mod postgresql_log;
mod restart;
mod settings;
mod settings_files;
mod tour;

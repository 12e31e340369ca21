//! Engine versions, instance classes, serverless capacity, parameter groups and maintenance.

pub(crate) mod capacity;
pub(crate) mod catalog;
pub(crate) mod engine_versions;
pub(crate) mod instance_classes;
pub(crate) mod maintenance;
pub(crate) mod major_upgrade;
pub(crate) mod parameter_groups;

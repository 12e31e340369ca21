//! Addresses, endpoints, certificates, subnet groups and security groups.

pub(crate) mod addresses;
pub(crate) mod certificates;
pub(crate) mod endpoints;
pub(crate) mod instance_endpoints;
pub(crate) mod network;
pub(crate) mod ports;
pub(crate) mod subnet_groups;

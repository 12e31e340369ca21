//! The actions of RDS Proxy. A DB proxy is another name for the endpoints of its target cluster, which already pool connections.
//!
//! All clusters have the same addresses and differ in their ports, so the addresses of a DB proxy are known before it has a target.
//!
//! Invariant: a DB proxy changes nothing in its cluster. A setting is accepted and described only if it is true of the cluster.

pub(crate) mod actions;
pub(crate) mod endpoints;
pub(crate) mod records;
mod settings;
pub(crate) mod targets;

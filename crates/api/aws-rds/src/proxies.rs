//! The actions of RDS Proxy. A DB proxy is a further set of endpoints of its target cluster, whose proxy already pools connections.
//!
//! Each endpoint has a number, from which its address follows, so the address is known before there is a target.
//!
//! Invariant: a setting of the pool or of the network is accepted only if it is true of the cluster.

pub(crate) mod actions;
pub(crate) mod endpoints;
pub(crate) mod enforcement;
pub(crate) mod records;
mod settings;
pub(crate) mod targets;

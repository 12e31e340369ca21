//! What the proxies of several hosts and regions need to serve each other's instances.
//!
//! The *endpoint's proxy* has the client's socket. The *instance's proxy* treats a local socket as that client, and relays it.
//! docs/internals/decisions/0012-sessions-across-hosts.md explains the design.

pub(crate) mod health;
pub mod keeper;
pub(crate) mod link;
pub(crate) mod mirror;
pub(crate) mod peers;
pub(crate) mod regions;
pub(crate) mod relay;
pub(crate) mod topology;

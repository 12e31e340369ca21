//! The store on several hosts.
//!
//! Every host runs a control process, which serves the redb file, serves its etcd member, or forwards requests to a host that does.
//! The processes poll each other for reports, and need no other coordination.
//!
//! Invariants:
//! - A host never serves or follows an incarnation below the highest one that it has heard of.
//! - The file is sealed before etcd gets its content, and etcd serves nothing before it has all of it.
//! - With several hosts, only a recovery creates a file.

pub(crate) mod files;
pub(crate) mod host;
pub(crate) mod maintenance;
pub(crate) mod membership;
pub(crate) mod peers;
pub(crate) mod purge;
pub(crate) mod snapshots;

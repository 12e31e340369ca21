//! The keys of the store, which `docs/internals/formats/metadata.md` documents.

use serde::{Deserialize, Serialize};

/// The key of the cluster in the top directory.
pub const MAIN_CLUSTER: &str = "main";

/// See the module `header`.
pub(crate) const HEADER: &str = "header";
/// The highest epoch that any cluster has taken or skipped.
pub const EPOCH_COUNTER: &str = "counters/epoch";
/// The last number of a backtrack, an abandoned volume or a discarded volume.
pub(crate) const NUMBER_COUNTER: &str = "counters/number";
/// The last [`DescriptorId`].
pub(crate) const DESCRIPTOR_COUNTER: &str = "counters/descriptor";
/// Present once the main cluster has been removed, which otherwise exists without any key.
pub(crate) const MAIN_REMOVED: &str = "clusters/main/removed";
/// Present once etcd has all entries of the redb file.
pub(crate) const IMPORTED: &str = "imported";
/// Named by the transactions that fill etcd's WAL, and never written.
pub(crate) const PADDING: &str = "padding";

pub(crate) const CLUSTERS: &str = "clusters/";
pub(crate) const NODES: &str = "nodes/";
pub(crate) const DISCARDED: &str = "discarded/";
pub(crate) const UNREFERENCED: &str = "unreferenced/";

/// Names the prefix that holds the parts of one volume descriptor. No id is used twice.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct DescriptorId(pub(crate) u64);

impl DescriptorId {
    /// The prefix of its parts.
    pub(crate) fn prefix(self) -> String {
        numbered("descriptors/", self.0) + "/"
    }

    /// The key that exists while nothing refers to it.
    pub(crate) fn marker(self) -> String {
        numbered(UNREFERENCED, self.0)
    }
}

/// A key that sorts by its number.
pub(crate) fn numbered(prefix: &str, number: u64) -> String {
    format!("{prefix}{number:020}")
}

pub(crate) fn node(name: &str) -> String {
    format!("{NODES}{name}")
}

pub(crate) fn cluster_state(cluster: &str) -> String {
    format!("{CLUSTERS}{cluster}/state")
}

/// The key of a cluster's record as a member of a global database.
pub fn global_record_key(cluster: &str) -> String {
    format!("regions/clusters/{cluster}")
}

/// The prefix of a cluster's segments that an operator wants replaced. The node's name and a chunk number follow.
pub(crate) fn replacements(cluster: &str) -> String {
    format!("{CLUSTERS}{cluster}/replace/")
}

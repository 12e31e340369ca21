//! The values that the store keeps for clusters and storage nodes.

use serde::{Deserialize, Serialize};

use crate::keys::{self, DescriptorId};
use crate::message::{Abandonment, Backtrack, BackupHold, Instance, NodeLocation, StoredVolume};
use crate::update::encode;

/// How many segment ids share one key of a replacement list.
const REPLACEMENT_CHUNK_SEGMENTS: usize = 1024;

/// Everything about a cluster that is small. Every change of the cluster rewrites it, so it orders those changes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ClusterRecord {
    /// Counts the changes of epoch and descriptor. Unlike the store's revision, it survives a move to another store.
    pub(crate) revision: u64,
    /// The epoch that was taken last.
    pub(crate) epoch: u64,
    pub(crate) writer: Option<Instance>,
    /// The cluster's volume.
    pub(crate) volume: Option<DescriptorId>,
    /// Its first volume, while that is being created.
    pub(crate) plan: Option<DescriptorId>,
    /// A fork that is being created.
    pub(crate) fork: Option<DescriptorId>,
    /// How far that fork is filled, if a later epoch can continue it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) fork_progress: Option<String>,
    /// Its volumes before backtracks, oldest first.
    pub(crate) abandoned: Vec<AbandonedRecord>,
    /// The pending request for a backtrack.
    pub(crate) backtrack: Option<Backtrack>,
    /// Why the last backtrack was refused.
    pub(crate) refusal: Option<String>,
    pub(crate) retention_seconds: Option<u64>,
    pub(crate) backup_hold: Option<BackupHold>,
}

impl ClusterRecord {
    /// The descriptors of all its volumes.
    pub(crate) fn descriptors(&self) -> impl Iterator<Item = DescriptorId> {
        let abandoned = self.abandoned.iter().map(|abandoned| abandoned.volume);
        [self.volume, self.plan, self.fork]
            .into_iter()
            .flatten()
            .chain(abandoned)
    }

    /// The volume's state without the texts of its descriptor and its plan.
    pub(crate) fn summary(&self) -> StoredVolume {
        StoredVolume {
            revision: self.revision,
            epoch: self.epoch,
            descriptor: None,
            plan: None,
            backtrack: self.backtrack.clone(),
        }
    }
}

/// A volume that a backtrack abandoned.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct AbandonedRecord {
    pub(crate) number: u64,
    pub(crate) volume: DescriptorId,
    pub(crate) abandonment: Abandonment,
}

/// A registered storage node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NodeRecord {
    pub(crate) zone: String,
    pub(crate) address: String,
    /// The segments of all clusters are to leave it.
    pub(crate) is_draining: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) location: Option<NodeLocation>,
}

/// The keys and values that list the segments of a cluster that are to be replaced on a node.
pub(crate) fn replacement_entries(cluster: &str, node: &str, segments: &[String]) -> Vec<(String, String)> {
    let mut chunks: Vec<&[String]> = segments.chunks(REPLACEMENT_CHUNK_SEGMENTS).collect();
    if chunks.is_empty() {
        chunks.push(&[]);
    }
    let prefix = keys::replacements(cluster);
    let entry = |(number, chunk)| (format!("{prefix}{node}/{number:08}"), encode(&chunk));
    chunks.into_iter().enumerate().map(entry).collect()
}

/// The node of a key of [`replacement_entries`]; `None` for another key under `clusters/`.
pub(crate) fn replacement_node(key: &str) -> Option<&str> {
    let (_cluster, rest) = key.strip_prefix(keys::CLUSTERS)?.split_once('/')?;
    let (node, _chunk) = rest.strip_prefix("replace/")?.rsplit_once('/')?;
    Some(node)
}

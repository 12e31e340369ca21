//! The progress of encryption that storage nodes report. It is not part of the roster, which every instance polls.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The last reports of the living storage nodes, by their names.
pub type NodesEncryption = BTreeMap<String, Vec<VolumeEncryption>>;

/// How far one storage node has encrypted one volume.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VolumeEncryption {
    /// The volume's ID.
    pub volume: String,
    /// The ID of the active data key to which the numbers refer.
    pub active_key: String,
    /// The size of the volume's layers and journal entries on the node.
    pub total_bytes: u64,
    /// It is zero only if no file of the node has data of the volume that is unencrypted or has a retired key.
    pub pending_bytes: u64,
    /// Why the node cannot continue, such as a missing key or a full disk.
    pub waiting_for: Option<String>,
}

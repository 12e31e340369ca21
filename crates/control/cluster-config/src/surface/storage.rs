//! What `borealis storage list --json` prints. Scripts rely on it: fields are added, never renamed.

use metadata_store::message::{DesiredNodeState, RebalancingSettings};
use serde::Serialize;

/// All storage nodes, and when copies leave one by themselves.
#[derive(Debug, Serialize)]
pub struct StorageList {
    pub storage: Vec<ListedNode>,
    pub replace_after_ms: Option<u64>,
    pub heat: Option<RebalancingSettings>,
}

/// One storage node. What the node reports itself is null until the control process has heard of it.
#[derive(Default, Debug, Serialize)]
pub struct ListedNode {
    pub name: String,
    pub zone: String,
    pub address: String,
    pub alive: bool,
    pub silent_ms: Option<u64>,
    pub copies: usize,
    pub wish: Option<Wish>,
    pub disk_used_bytes: Option<u64>,
    pub disk_total_bytes: Option<u64>,
    pub held_bytes: Option<u64>,
    pub sync_us: Option<u64>,
}

/// What the operator wants of a node.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Wish {
    Keep,
    Replace,
    Drain,
}

impl From<&DesiredNodeState> for Wish {
    fn from(wish: &DesiredNodeState) -> Wish {
        match wish {
            DesiredNodeState::Keep => Wish::Keep,
            DesiredNodeState::Replace(_) => Wish::Replace,
            DesiredNodeState::Drain => Wish::Drain,
        }
    }
}

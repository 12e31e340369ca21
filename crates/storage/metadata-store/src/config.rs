//! The configuration of the control process.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::message::RebalancingSettings;

/// Settings of the control process, read from `DIR/config/control.json`, which may be absent. Unknown keys are refused.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ControlConfig {
    /// After how many seconds of silence a storage node's copies are replaced by themselves; null: never. Long enough by
    /// default that a restart of its host, which costs nothing but some catching up, is no reason to copy everything.
    pub replace_after_seconds: Option<u64>,
    /// When copies move away from full and slow disks by themselves; null: never.
    pub heat: Option<RebalancingSettings>,
    /// Where each instance's PostgreSQL listens now. Not a setting: the address of the writer in the store may be one that
    /// another program has by now, or the original of a copied directory.
    #[serde(skip)]
    pub instances: BTreeMap<String, String>,
}

impl Default for ControlConfig {
    fn default() -> ControlConfig {
        ControlConfig {
            replace_after_seconds: Some(600),
            heat: Some(RebalancingSettings::default()),
            instances: BTreeMap::new(),
        }
    }
}

impl ControlConfig {
    pub(crate) fn replace_after(&self) -> Option<Duration> {
        self.replace_after_seconds.map(Duration::from_secs)
    }
}

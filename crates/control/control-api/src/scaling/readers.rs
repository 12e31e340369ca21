//! Reader autoscaling.

use serde::{Deserialize, Serialize};

/// How the number of readers follows the load.
#[derive(Clone, Copy, Default, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AutoscalingPolicy {
    /// The least number of readers. Those that an operator has added count, and are never removed.
    pub min_readers: u8,
    /// The greatest number of readers.
    pub max_readers: u8,
    /// The target for the readers' average CPU utilization, in percent.
    pub cpu: Option<TargetTracking>,
    /// The target for the readers' average number of client connections.
    pub connections: Option<TargetTracking>,
    /// The load removes no reader.
    pub is_scale_in_suspended: bool,
    /// The load adds no reader.
    pub is_scale_out_suspended: bool,
}

/// Keeps one metric at or just below a value.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TargetTracking {
    /// The value.
    pub target: f64,
    /// How long after a change no reader is removed.
    pub scale_in_cooldown_seconds: u64,
    /// How long after a reader was added no further one is.
    pub scale_out_cooldown_seconds: u64,
    /// This metric only adds readers.
    pub is_scale_in_disabled: bool,
}

/// Reports the reader autoscaling of a cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GetAutoscaling;

/// Sets the reader autoscaling of a cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SetAutoscaling {
    /// Null turns it off. The readers stay.
    pub policy: Option<AutoscalingPolicy>,
}

/// The result of [`GetAutoscaling`] and [`SetAutoscaling`].
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Autoscaling {
    /// Null if it is off.
    pub policy: Option<AutoscalingPolicy>,
    /// The number of all readers.
    pub readers: usize,
    /// The readers that it has added, and may remove.
    pub added_readers: Vec<String>,
}

//! Reader autoscaling.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::clusters::Event;
use crate::error::Error;
use crate::require;

/// The key of the tag that marks the readers which autoscaling has added, as in Aurora.
pub const AUTOSCALING_TAG: &str = "application-autoscaling:resourceId";
/// The greatest maximum of a policy.
pub const READERS_MAX: u8 = 15;
/// The longest cooldown.
pub const COOLDOWN_SECONDS_MAX: u64 = 86_400;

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
    /// How long the load must stay low, after the last change, before a reader is removed.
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
    /// The reader that is removed once its sessions have left.
    pub draining_reader: Option<String>,
    /// The present load.
    #[serde(flatten)]
    pub status: AutoscalingStatus,
    /// The events of its last activities, oldest first.
    pub activities: Vec<Event>,
}

/// What the autoscaler has last observed. Without an available reader, the averages are those of the writer.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct AutoscalingStatus {
    /// The readers' average CPU utilization. Null if it was not measured.
    pub average_cpu_percent: Option<f64>,
    /// Their average number of client connections. Null if it was not measured.
    pub average_connections: Option<f64>,
    /// What keeps it from following the load, if anything does.
    pub waits_because: Option<String>,
}

/// What autoscaling records in the event log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Activity {
    /// It has added a reader.
    ScaledOut,
    /// It has removed one.
    ScaledIn,
    /// It has kept one that it had begun to drain.
    ScaleInCancelled,
}

impl Activity {
    /// All activities.
    pub const ALL: [Activity; 3] = [Activity::ScaledOut, Activity::ScaledIn, Activity::ScaleInCancelled];

    /// The kind of its events.
    pub fn event_kind(self) -> &'static str {
        match self {
            Activity::ScaledOut => "reader-scaled-out",
            Activity::ScaledIn => "reader-scaled-in",
            Activity::ScaleInCancelled => "reader-scale-in-cancelled",
        }
    }
}

impl AutoscalingStatus {
    /// The status of an autoscaler that measures nothing for this reason.
    pub fn waiting(reason: &str) -> AutoscalingStatus {
        AutoscalingStatus {
            waits_because: Some(reason.to_owned()),
            ..AutoscalingStatus::default()
        }
    }
}

impl AutoscalingPolicy {
    /// Fails unless the bounds are ordered, and they, the targets and the cooldowns are within their limits.
    pub fn check(&self) -> Result<(), Error> {
        let (min, max) = (self.min_readers, self.max_readers);
        require!(
            min.max(max) <= READERS_MAX,
            InvalidArgument,
            "a cluster has at most {READERS_MAX} readers, not {}",
            min.max(max)
        );
        require!(min <= max, InvalidArgument, "the minimum number of readers, {min}, is above the maximum of {max}";
            "give the minimum first, as in {max}-{min}");
        if let Some(TargetTracking { target, .. }) = self.cpu {
            require!(
                (1.0..=99.0).contains(&target),
                InvalidArgument,
                "the CPU target is 1% to 99%, not {target}%"
            );
        }
        if let Some(TargetTracking { target, .. }) = self.connections {
            require!(
                target.is_finite() && 1.0 <= target,
                InvalidArgument,
                "the target for connections is at least 1, not {target}"
            );
        }
        for tracking in self.cpu.iter().chain(&self.connections) {
            let longest = tracking
                .scale_in_cooldown_seconds
                .max(tracking.scale_out_cooldown_seconds);
            require!(
                longest <= COOLDOWN_SECONDS_MAX,
                InvalidArgument,
                "a cooldown lasts at most {} hours",
                COOLDOWN_SECONDS_MAX / 3600
            );
        }
        Ok(())
    }
}

impl fmt::Display for AutoscalingPolicy {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} to {} readers", self.min_readers, self.max_readers)?;
        let cpu = self.cpu.map(|one| format!("{}% CPU", one.target));
        let connections = self.connections.map(|one| format!("{} connections", one.target));
        match Vec::from_iter(cpu.into_iter().chain(connections))
            .join(" and ")
            .as_str()
        {
            "" => Ok(()),
            targets => write!(out, ", with a target of {targets} for each"),
        }
    }
}

//! What the API stores about a cluster's reader autoscaling. Borealis itself has the bounds and the target values.

use std::collections::BTreeMap;

use control_api::scaling::{AutoscalingPolicy, TargetTracking};
use control_api::time::Time;
use serde::{Deserialize, Serialize};

use crate::model::tag_sets::Tags;

/// Autoscaling that the command line has turned on has the default.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TargetRecord {
    pub(crate) created_at: Option<Time>,
    pub(crate) tags: Tags,
    /// There are no scheduled actions, so both values are true of a target.
    pub(crate) is_schedule_suspended: bool,
    pub(crate) policies: BTreeMap<Metric, PolicyRecord>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct PolicyRecord {
    pub(crate) name: String,
    pub(crate) created_at: Option<Time>,
}

/// A metric that one scaling policy of a cluster can track.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Metric {
    Cpu,
    Connections,
}

impl Metric {
    pub(crate) const ALL: [Metric; 2] = [Metric::Cpu, Metric::Connections];

    /// Its `PredefinedMetricType`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Metric::Cpu => "RDSReaderAverageCPUUtilization",
            Metric::Connections => "RDSReaderAverageDatabaseConnections",
        }
    }

    pub(crate) fn tracking(self, policy: &mut AutoscalingPolicy) -> &mut Option<TargetTracking> {
        match self {
            Metric::Cpu => &mut policy.cpu,
            Metric::Connections => &mut policy.connections,
        }
    }
}

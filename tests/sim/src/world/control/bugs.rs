//! Injected planner bugs. The planner has no switch for them: each one distorts its input, as if it had misjudged the true one.

use std::collections::BTreeSet;
use std::time::Duration;

use planner::detector::Observation;
use planner::{Generation, Refusal};
use units::SegmentId;

use super::ControlledWorld;
use crate::Broken;

impl ControlledWorld {
    /// A storage node's answer in the survey before a restart.
    pub(super) fn distort_answer(
        &self,
        node: usize,
        voting: Option<BTreeSet<SegmentId>>,
    ) -> Option<BTreeSet<SegmentId>> {
        match (self.bug, voting) {
            (Some(Broken::SilentNodeCounted), None) => Some(self.world.on_node[node].iter().copied().collect()),
            (_, voting) => voting,
        }
    }

    /// The generation at which the survey before a restart began.
    pub(super) fn distort_generation(&self, observed_at: Generation) -> Generation {
        match self.bug {
            Some(Broken::StalePlanCommitted) => self.agent.assigned.generation,
            _ => observed_at,
        }
    }

    /// What the failure detector is told.
    pub(super) fn distort_observation(&self, observation: Observation) -> Observation {
        match (self.bug, observation) {
            (Some(Broken::SlowWriterFailedOver), Observation::Silent { .. }) => Observation::Frozen {
                pid: 0,
                cpu_time: Duration::ZERO,
            },
            _ => observation,
        }
    }

    /// The result of the survey before a failover.
    pub(super) fn distort_verdict(&self, verdict: Result<(), Refusal>) -> Result<(), Refusal> {
        match (self.bug, verdict) {
            (Some(Broken::PromotionWithoutQuorum), Err(Refusal::NoWriteQuorum { .. })) => Ok(()),
            (_, verdict) => verdict,
        }
    }
}

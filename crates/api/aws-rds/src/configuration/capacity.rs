//! The parameter `ServerlessV2ScalingConfiguration`, which is the cluster's capacity range.

use anyhow::Result;
use api_service::{Call, Host, Input, refuse};
use control_api::scaling::{Acu, CapacityRange, PAUSE_AFTER_SECONDS_DEFAULT, PAUSE_AFTER_SECONDS_MAX, SetCapacity};
use serde_json::{Value, json};

use crate::model::aspect::{Aspect, Occasion};
use crate::model::db_cluster::DbCluster;
use crate::model::tasks::Task;

const MEMBER: &str = "ServerlessV2ScalingConfiguration";
const PAUSE: &str = "SecondsUntilAutoPause";
const INVALID: &str = "InvalidParameterValue";
/// The shortest idle time that RDS accepts. The command line accepts shorter ones.
const PAUSE_AFTER_SECONDS_MIN: u64 = 300;

pub(crate) struct ServerlessCapacity;

impl Aspect for ServerlessCapacity {
    fn configure_cluster(&self, call: &Call<'_>, _: Occasion, cluster: &mut DbCluster) -> Result<Vec<Task>> {
        let Some(input) = call.input.structure(MEMBER) else {
            return Ok(Vec::new());
        };
        let present = cluster.scaling().capacity;
        let range = requested(input, present)?;
        if present == Some(range) {
            return Ok(Vec::new());
        }
        // The range of a cluster that does not exist yet is checked against the directory's hosts.
        let name = cluster.ready_layout().map(|_| cluster.name.as_str());
        let checked = CapacityRange {
            pause_after_seconds: name.and(range.pause_after_seconds),
            ..range
        };
        call.host.plan(name, SetCapacity { range: Some(checked) })?;
        Ok(vec![Task::SetCapacity(range)])
    }

    fn describe_clusters(&self, _: &Host, described: &mut [(&DbCluster, Value)]) -> Result<()> {
        for (cluster, description) in described {
            description[MEMBER] = cluster.scaling().capacity.map(describe).into();
        }
        Ok(())
    }
}

fn describe(range: CapacityRange) -> Value {
    json!({"MinCapacity": minimum(range), "MaxCapacity": range.max_acu, PAUSE: range.pause_after_seconds})
}

/// RDS writes the least capacity together with a pause as 0.
fn minimum(range: CapacityRange) -> Acu {
    match range.min_acu == Acu::MIN && range.pause_after_seconds.is_some() {
        true => Acu::ZERO,
        false => range.min_acu,
    }
}

/// Absent members keep their values. RDS's stricter rules apply only to values that change, so a client can send back the description
/// of any range from the command line.
fn requested(input: Input<'_>, present: Option<CapacityRange>) -> Result<CapacityRange> {
    let capacity = |member| input.double(member).map(Acu::try_from).transpose();
    let (present_min, present_max) = present.map(|range| (minimum(range), range.max_acu)).unzip();
    let min = capacity("MinCapacity")?.or(present_min);
    let Some((min, max)) = min.zip(capacity("MaxCapacity")?.or(present_max)) else {
        refuse!(
            "InvalidParameterCombination",
            "A new {MEMBER} needs both MinCapacity and MaxCapacity."
        );
    };
    if max < min {
        refuse!(INVALID, "MinCapacity must be less than or equal to MaxCapacity.");
    }
    if max <= Acu::MIN && Some(max) != present_max {
        refuse!(INVALID, "MaxCapacity must be between 1 and {}.", Acu::MAX);
    }
    let present_pause = present.and_then(|range| range.pause_after_seconds);
    let kept_pause = match min == Acu::ZERO {
        true => present_pause.or(Some(PAUSE_AFTER_SECONDS_DEFAULT)),
        false => present_pause.filter(|_| Some(min) == present_min),
    };
    let pause_after_seconds = match input.integer(PAUSE) {
        None => kept_pause,
        Some(seconds) if kept_pause.map(i128::from) == Some(seconds.into()) => kept_pause,
        Some(_) if min == Acu::ZERO => input.integer_within(PAUSE, PAUSE_AFTER_SECONDS_MIN, PAUSE_AFTER_SECONDS_MAX)?,
        Some(_) => refuse!(INVALID, "{PAUSE} can only be specified when minimum capacity is 0."),
    };
    let range = CapacityRange {
        min_acu: min.max(Acu::MIN),
        max_acu: max,
        pause_after_seconds,
    };
    range.check()?;
    Ok(range)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(min_steps: u32, max_steps: u32, pause_after_seconds: Option<u64>) -> CapacityRange {
        let [min_acu, max_acu] = [min_steps, max_steps].map(Acu::from_steps);
        CapacityRange {
            min_acu,
            max_acu,
            pause_after_seconds,
        }
    }

    #[test]
    fn a_modification_keeps_what_it_does_not_name() {
        for (input, expected) in [
            (json!({"MaxCapacity": 2}), Some(range(1, 4, Some(600)))),
            (json!({"MinCapacity": 0}), Some(range(1, 8, Some(600)))),
            (json!({PAUSE: 900}), Some(range(1, 8, Some(900)))),
            (json!({"MinCapacity": 0.5}), Some(range(1, 8, None))),
            (json!({"MinCapacity": 0.5, PAUSE: 600}), None),
            (json!({"MinCapacity": 4.5}), None),
            (json!({PAUSE: -1}), None),
        ] {
            assert_eq!(
                requested(Input(&input), Some(range(1, 8, Some(600)))).ok(),
                expected,
                "{input}"
            );
        }
    }

    #[test]
    fn sending_a_description_back_changes_nothing() {
        for present in [range(1, 1, None), range(1, 8, Some(2)), range(4, 8, Some(60))] {
            assert_eq!(requested(Input(&describe(present)), Some(present)).ok(), Some(present));
        }
    }
}

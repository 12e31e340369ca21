//! Operations on serverless capacity and reader autoscaling.

mod acu;
mod capacity;
mod readers;

use serde::{Deserialize, Serialize};

pub use acu::Acu;
pub use capacity::*;
pub use readers::*;

operations! {
    /// An operation on serverless capacity and reader autoscaling.
    ScalingRequest {
        Query GetCapacity -> Capacity;
        Change SetCapacity -> Capacity;
        Query GetAutoscaling -> Autoscaling;
        Change SetAutoscaling -> Autoscaling;
    }
}

/// How a cluster scales. It is part of the desired state.
#[derive(Clone, Copy, Default, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ScalingSettings {
    /// The range of its serverless instances.
    pub capacity: Option<CapacityRange>,
    /// How its number of readers follows the load.
    pub readers: Option<AutoscalingPolicy>,
}

impl ScalingSettings {
    /// Whether nothing scales.
    pub fn is_default(&self) -> bool {
        *self == ScalingSettings::default()
    }

    /// The range of an instance with this class, if it is serverless. An instance without a class follows its cluster.
    pub fn range_of(&self, class: Option<&str>) -> Option<CapacityRange> {
        self.capacity
            .filter(|_| class.is_none_or(|class| class == SERVERLESS_CLASS))
    }
}

//! The capacity of serverless instances.

use serde::{Deserialize, Serialize};

use super::acu::Acu;
use crate::error::Error;
use crate::require;

/// The instance class whose size follows the load.
pub const SERVERLESS_CLASS: &str = "db.serverless";
/// The idle time before a pause, if a minimum of 0 ACU is given without one.
pub const PAUSE_AFTER_SECONDS_DEFAULT: u64 = 300;
/// The longest idle time before a pause.
pub const PAUSE_AFTER_SECONDS_MAX: u64 = 86_400;

/// The bounds of each serverless instance of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CapacityRange {
    /// The least capacity while it runs.
    pub min_acu: Acu,
    /// The greatest capacity.
    pub max_acu: Acu,
    /// The cluster pauses after it has been idle for this long. Null means never.
    pub pause_after_seconds: Option<u64>,
}

/// Reports the capacity of a cluster. It does not resume a paused one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GetCapacity;

/// Sets the capacity range of a cluster. No server is restarted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SetCapacity {
    /// With null, the instances are sized from their host's memory again.
    pub range: Option<CapacityRange>,
}

/// The result of [`GetCapacity`] and [`SetCapacity`].
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Capacity {
    /// Null if the cluster is not serverless.
    pub range: Option<CapacityRange>,
    /// Its database servers are stopped until the next client needs one.
    pub is_paused: bool,
    /// Why it cannot pause, if it is meant to.
    pub kept_awake_by: Vec<String>,
    /// The open client connections.
    pub clients: u64,
    /// The server processes or threads that serve them.
    pub backends: u64,
    /// What all its serverless instances have used since midnight UTC.
    pub acu_seconds_today: f64,
    /// Its instances, the writer first.
    pub instances: Vec<InstanceCapacity>,
}

/// The capacity of one instance.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct InstanceCapacity {
    /// Its name.
    pub name: String,
    /// Whether it is the writer.
    pub is_writer: bool,
    /// Its instance class, if it has one.
    pub class: Option<String>,
    /// Null for an instance of a fixed size, and for one whose host does not answer. It is 0 while no server runs.
    pub acu: Option<Acu>,
    /// Why it has this capacity.
    pub reason: Option<String>,
    /// The CPUs that its server may use. Null means that there is no limit.
    pub cpu_limit: Option<f64>,
    /// Why only its memory scales, if so.
    pub cpu_unlimited_because: Option<String>,
}

impl CapacityRange {
    /// Fails unless the bounds are ordered and within the limits.
    pub fn check(&self) -> Result<(), Error> {
        let (min, max) = (self.min_acu, self.max_acu);
        for acu in [max, min] {
            require!(
                (Acu::MIN..=Acu::MAX).contains(&acu),
                InvalidArgument,
                "{acu} ACU is outside the range of {} to {} ACU",
                Acu::MIN,
                Acu::MAX
            );
        }
        require!(min <= max, InvalidArgument, "the minimum of {min} ACU is above the maximum of {max} ACU";
            "give the minimum first, as in {max}-{min}");
        let is_allowed = |seconds| (1..=PAUSE_AFTER_SECONDS_MAX).contains(&seconds);
        require!(
            self.pause_after_seconds.is_none_or(is_allowed),
            InvalidArgument,
            "the idle time before a pause is between 1 second and 24 hours"
        );
        Ok(())
    }
}

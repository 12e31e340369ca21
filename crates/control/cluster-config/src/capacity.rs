//! What a host gives to its instances: its settings, and its agent's report.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::Result;
use cluster_records::layout::Layout;
use compute::capacity::CapacityFile;
use compute::memory::Room;
use compute::status::InstanceStatus;
use control_api::scaling::{Acu, InstanceCapacity};
use daemon_clients::agent_protocol::{self, AgentRequest};
use serde::{Deserialize, Serialize};

use crate::setup::configuration::HostSettings;

/// `DIR/config/capacity.json`, which is optional and belongs to one host.
#[derive(Default, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct CapacityConfig {
    /// The memory of all instances together, if it is to be less than the host's spare memory.
    pub instance_memory_bytes: Option<u64>,
    /// The cgroup that was delegated to Borealis. Without one, the agent checks whether its own is.
    pub cgroup: Option<PathBuf>,
}

/// How a host's memory is divided. Unknown fields are ignored, because adjacent releases run side by side.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct HostCapacity {
    /// What all its instances may have together.
    pub budget: Acu,
    /// What no instance needs for its own load.
    pub free: Acu,
    /// Its serverless instances, by their ids.
    pub instances: BTreeMap<String, Share>,
    /// The sizes of its writers that are serverless or have a class, by their ids.
    pub writers: BTreeMap<String, Acu>,
}

/// One serverless instance's part of a host.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Share {
    /// What users see.
    pub capacity: InstanceCapacity,
    /// The generation of the desired state that it reflects.
    pub generation: u64,
    /// How much of it the instance needs for its own load.
    pub needed: Acu,
    /// The size to which its server can grow without a restart. It is zero while none runs.
    pub ceiling: Acu,
}

/// The reports of the hosts that answer. A host that runs an earlier release has none.
#[derive(Default, Debug, Serialize, Deserialize)]
pub struct Reports(pub BTreeMap<String, Option<HostCapacity>>);

/// Whether the agent has assigned a capacity to an instance on this host.
pub fn is_assigned(layout: &Layout, instance: &str) -> bool {
    matches!(
        CapacityFile::beside(&layout.status_socket(instance)).read(),
        Ok(Some(_))
    )
}

impl HostSettings for CapacityConfig {
    const NAME: &str = "capacity";
}

impl CapacityConfig {
    /// What all instances of this host may have together.
    pub fn budget(&self) -> Acu {
        let bytes = Room::spare_bytes().min(self.instance_memory_bytes.unwrap_or(u64::MAX));
        Acu::within(bytes).max(Acu::MIN)
    }
}

impl Reports {
    /// Asks this host's agent, which has the others' latest reports.
    pub fn ask(layout: &Layout) -> Result<Reports> {
        agent_protocol::ask(&layout.home(), AgentRequest::CapacityReports)
    }

    /// The capacity of the instance with this id, if it is serverless and its host answers. The agent notices a pause or a resume
    /// a moment later than the instance reports it, so the instance's status takes precedence there.
    pub fn capacity_of(&self, id: &str, status: Option<&InstanceStatus>) -> Option<InstanceCapacity> {
        let share = self.0.values().flatten().find_map(|host| host.instances.get(id))?;
        let (acu, reason) =
            match status.map(|status| (status.is_paused, status.memory.and_then(|memory| memory.capacity_bytes))) {
                Some((true, _)) => (Acu::ZERO, "paused"),
                Some((false, Some(bytes))) if share.capacity.acu == Some(Acu::ZERO) => (Acu::within(bytes), "resumed"),
                _ => return Some(share.capacity.clone()),
            };
        Some(InstanceCapacity {
            acu: Some(acu),
            reason: Some(reason.to_owned()),
            ..share.capacity.clone()
        })
    }
}

//! Reports and sets the capacity range.

use anyhow::Result;
use cluster_config::agent_protocol::{self, AgentRequest};
use cluster_config::layout::Cluster;
use control_api::Plan;
use control_api::scaling::{Capacity, GetCapacity, SetCapacity};

use crate::context::{Change, Context, Query};

impl Query for GetCapacity {
    fn run(self, context: &Context<'_>) -> Result<Capacity> {
        let range = Cluster::load(&context.layout()?)?.scaling.capacity;
        Ok(Capacity {
            range,
            ..Capacity::default()
        })
    }
}

impl Change for SetCapacity {
    fn plan(&self, _: &Context<'_>) -> Result<Plan> {
        Ok(Plan::new("change the capacity range"))
    }

    fn apply(self, context: &Context<'_>) -> Result<Capacity> {
        agent_protocol::ask::<()>(&context.layout()?, AgentRequest::CapacitySet { range: self.range })?;
        GetCapacity.run(context)
    }
}

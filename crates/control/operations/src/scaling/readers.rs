//! Reports and sets the reader autoscaling.

use anyhow::Result;
use cluster_config::agent_protocol::{self, AgentRequest};
use cluster_config::layout::Cluster;
use control_api::Plan;
use control_api::scaling::{Autoscaling, GetAutoscaling, SetAutoscaling};

use crate::context::{Change, Context, Query};

impl Query for GetAutoscaling {
    fn run(self, context: &Context<'_>) -> Result<Autoscaling> {
        let policy = Cluster::load(&context.layout()?)?.scaling.readers;
        Ok(Autoscaling {
            policy,
            ..Autoscaling::default()
        })
    }
}

impl Change for SetAutoscaling {
    fn plan(&self, _: &Context<'_>) -> Result<Plan> {
        Ok(Plan::new("change the reader autoscaling"))
    }

    fn apply(self, context: &Context<'_>) -> Result<Autoscaling> {
        agent_protocol::ask::<()>(&context.layout()?, AgentRequest::AutoscalingSet { policy: self.policy })?;
        GetAutoscaling.run(context)
    }
}

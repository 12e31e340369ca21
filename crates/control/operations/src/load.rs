//! Operations on database load and its cost.

use anyhow::Result;
use cluster_records::layout::Cluster;
use control_api::insights::{CostReport, GetCost, GetLoad, GetQueryText, InsightRequest, Load};
use serde_json::Value;

use crate::context::{Context, Query};

pub(crate) fn dispatch(context: &Context<'_>, request: InsightRequest) -> Result<Value> {
    match request {
        InsightRequest::GetLoad(request) => context.query(*request),
        InsightRequest::GetQueryText(request) => context.query(*request),
        InsightRequest::GetCost(request) => context.query(*request),
    }
}

impl Query for GetLoad {
    fn run(self, context: &Context<'_>) -> Result<Load> {
        let layout = context.layout()?;
        let load = insights::load(&layout, self)?;
        warn_of_missing(context, &load.missing_hosts);
        Ok(load)
    }
}

impl Query for GetQueryText {
    fn run(self, context: &Context<'_>) -> Result<Option<String>> {
        insights::query_text(&context.layout()?, &self.id)
    }
}

impl Query for GetCost {
    fn run(self, context: &Context<'_>) -> Result<CostReport> {
        let mut clusters = match context.cluster.map(|name| context.named(name)).transpose()? {
            Some(layout) => vec![(layout.clone(), Cluster::load(&layout)?)],
            None => context.home.clusters()?,
        };
        clusters.retain(|(_, cluster)| cluster.exists());
        let report = insights::cost(context.home, &clusters, &self)?;
        warn_of_missing(context, &report.missing_hosts);
        Ok(report)
    }
}

/// What the serverless instances of the call's cluster have used since midnight UTC, on all hosts.
pub(crate) fn acu_seconds_today(context: &Context<'_>) -> Result<f64> {
    let (total, missing_hosts) = insights::acu_seconds_today(context.home, &Cluster::load(&context.layout()?)?)?;
    warn_of_missing(context, &missing_hosts);
    Ok(total as f64)
}

fn warn_of_missing(context: &Context<'_>, hosts: &[String]) {
    for host in hosts {
        context.warn(format!(
            "{host} did not answer, so its instances are missing from the result"
        ));
    }
}

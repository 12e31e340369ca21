//! Detaches a region's cluster from its global database.

use std::time::Duration;

use anyhow::Result;
use cluster_records::layout::{Cluster, Layout};
use cluster_records::{global, validation};
use control_api::global::{GlobalDatabase, Region, RegionState, RemoveRegion, RemovedRegion};
use control_api::{Plan, require};
use daemon_clients::probe;
use daemon_clients::wait::Wait;
use global_state::Refusal;
use global_state::protocol::Order;

use super::description::describe;
use super::instance::{self, explain};
use crate::context::{Change, Context};

/// A streaming region with less lag than this is removed without a warning.
const USUAL_LAG_MS_MAX: u64 = 1000;
/// How long the operation waits for the writer of this region's detached cluster.
const WRITER_TIMEOUT: Duration = Duration::from_secs(120);

impl Change for RemoveRegion {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let (database, region) = check(&context.layout()?, &self.region)?;
        let (name, cluster) = (&database.name, &region.cluster);
        if region.name == database.primary {
            return Ok(Plan::new(format!(
                "delete the global database {name}, and keep {cluster} as a standalone cluster"
            )));
        }
        let mut consequence = format!("Its cluster {cluster} starts a writer of its own, and cannot rejoin.");
        consequence.extend(
            warnings(&database, &region)
                .iter()
                .map(|warning| format!("\nWarning: {warning}.")),
        );
        Ok(Plan::new(format!("remove {} from the global database {name}", region.name)).with_consequence(consequence))
    }

    fn apply(self, context: &Context<'_>) -> Result<RemovedRegion> {
        let layout = context.layout()?;
        let (database, region) = check(&layout, &self.region)?;
        match instance::order(&layout, Order::Remove(self.region))? {
            // The order is repeated if its answer is lost.
            Ok(_) | Err(Refusal::UnknownRegion(_)) => {}
            Err(refusal) => return Err(explain(refusal).into()),
        }
        context.warn_all(warnings(&database, &region));
        if region.name == database.region && !is_unseeded(&region) {
            wait_for_writer(&layout)?;
        }
        Ok(RemovedRegion {
            was_last: region.name == database.primary,
            region: region.name,
            cluster: region.cluster,
        })
    }
}

fn check(layout: &Layout, name: &str) -> Result<(GlobalDatabase, Region)> {
    let database = describe(layout, &instance::view(layout)?);
    let region = database.region(name).cloned();
    let region = region.ok_or_else(|| explain(Refusal::UnknownRegion(name.to_owned())))?;
    if name == database.primary {
        if 1 < database.regions.len() {
            return Err(explain(Refusal::IsPrimary(region.name)).into());
        }
        require!(!database.has_deletion_protection, InvalidState, "the global database {} has deletion protection", database.name;
            "`borealis global unprotect` turns it off");
    }
    Ok((database, region))
}

fn is_unseeded(region: &Region) -> bool {
    region.state == RegionState::Seeding && region.durable_lsn.is_none()
}

fn warnings(database: &GlobalDatabase, region: &Region) -> Vec<String> {
    let (name, primary, mut warnings) = (&region.name, &database.primary, Vec::new());
    if name == primary {
        return warnings;
    }
    if !region.state.is_reachable() {
        warnings.push(format!(
            "{name} is unreachable, and remains a secondary until it learns of its removal, or `borealis global remove {name}` is run there"
        ));
    } else if is_unseeded(region) {
        warnings.push(format!(
            "{name} has not finished seeding, so its cluster has no data and can only be removed"
        ));
    } else if region.state != RegionState::Streaming || Some(USUAL_LAG_MS_MAX) < region.lag_ms {
        let lag = region
            .lag_ms
            .map(|ms| format!("{} s ", ms.div_ceil(1000)))
            .unwrap_or_default();
        warnings.push(format!("{name} is {lag}behind, so its cluster may lack recent commits"));
    }
    if database
        .region(primary)
        .is_some_and(|primary| !primary.state.is_reachable())
    {
        warnings.push(format!(
            "{primary} is unreachable, and lists {name} until `borealis global remove {name}` is run there"
        ));
    }
    warnings
}

fn wait_for_writer(layout: &Layout) -> Result<()> {
    let wait = Wait::up_to(WRITER_TIMEOUT);
    loop {
        let cluster = Cluster::load(layout)?;
        let has_server = |name| {
            probe::instance_status_blocking(layout, name)
                .is_ok_and(|status| status.accepts_clients() && !status.is_receiver)
        };
        if global::load(layout)?.is_none() && has_server(&validation::writer(&cluster)?.name) {
            return Ok(());
        }
        require!(wait.pause(), Timeout, "the region is removed, but its writer is not available yet";
            "`borealis status` shows what is missing");
    }
}

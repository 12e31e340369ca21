//! Gives endpoints to the instances that the API has not created, once their servers' own address is unsafe to report.
//!
//! That is the case when another cluster has the standard port at 127.0.0.1.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use api_service::Host;
use cluster_records::addresses::standard_port_holder;
use cluster_records::layout::{InstanceEntry, Stage};
use control_api::instances::{AddEndpoint, EndpointKind};

use crate::networking::addresses::all_clusters;

const INTERVAL: Duration = Duration::from_secs(5);

pub(crate) fn start(host: &Arc<Host>) -> Result<()> {
    host.every("rds-endpoints", INTERVAL, |host| {
        let (clusters, mut outcome) = (all_clusters(host)?, Ok(()));
        for (layout, cluster) in clusters.iter() {
            let is_running = cluster.stage() == Stage::Ready && !cluster.is_stopped;
            if !is_running || standard_port_holder(cluster, &clusters).is_none() || !host.is_coordinator() {
                continue;
            }
            for instance in cluster.instances.iter().filter(|one| !one.retired) {
                if cluster.instance_endpoint(instance).is_none() {
                    outcome = outcome.and(host.run(Some(layout.name()), request(instance)).map(drop));
                }
            }
        }
        outcome
    })
}

/// The operation that adds an instance's endpoint.
pub(super) fn request(instance: &InstanceEntry) -> AddEndpoint {
    AddEndpoint {
        name: instance.endpoint_name(),
        instances: vec![instance.name.clone()],
        is_exclusion: false,
        kind: EndpointKind::Instance,
    }
}

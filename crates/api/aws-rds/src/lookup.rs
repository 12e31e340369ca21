//! Translates between the API's identifiers and Borealis's names, for the other services.

use anyhow::Result;
use api_service::Host;
use control_api::engine::EngineName;

use crate::model::db_cluster::DbCluster;
use crate::model::inventory::{self, Inventory};
use crate::model::records::InstanceRecord;

/// A DB cluster.
pub struct FoundCluster {
    /// Its identifier, which is also its name in Borealis.
    pub name: String,
    /// What it runs.
    pub engine: EngineName,
    /// The database that was created with it.
    pub database_name: Option<String>,
    /// Its master user, unless that is the administrator of a cluster from the command line.
    pub master_username: Option<String>,
    /// The ARN of the secret that has the master user's password.
    pub master_secret: Option<String>,
    /// Whether the Data API is enabled.
    pub has_http_endpoint: bool,
    /// Whether it has an instance and is not stopped.
    pub is_running: bool,
}

/// A DB instance that exists in Borealis.
pub struct FoundInstance {
    /// Its `DBInstanceIdentifier`.
    pub identifier: String,
    /// Its `DbiResourceId`.
    pub resource_id: String,
    /// The name of its cluster.
    pub cluster: String,
    /// Its present name in Borealis, such as `reader-1`.
    pub name: String,
}

/// The cluster with this identifier, ARN or resource ID. The error for an unknown one is `DBClusterNotFoundFault`.
pub fn cluster(host: &Host, reference: &str) -> Result<FoundCluster> {
    let cluster = inventory::find(host, reference)?;
    Ok(FoundCluster {
        is_running: cluster.serves() && !cluster.record.is_dormant,
        name: cluster.name,
        engine: cluster.record.engine,
        database_name: cluster.record.database_name,
        master_username: cluster.record.master_username,
        master_secret: cluster.record.master_secret,
        has_http_endpoint: cluster.record.has_http_endpoint,
    })
}

/// The instance with this identifier, ARN or resource ID. The error for an unknown one is `DBInstanceNotFound`.
pub fn instance(host: &Host, reference: &str) -> Result<FoundInstance> {
    let inventory = Inventory::of_instance(host, reference)?;
    let (cluster, instance) = inventory.instance(host, reference)?;
    found((cluster, instance)).ok_or_else(|| cluster.invalid_instance_state(instance))
}

/// The instances of all clusters.
pub fn instances(host: &Host) -> Result<Vec<FoundInstance>> {
    Ok(Inventory::load(host)?.instances().filter_map(found).collect())
}

fn found((cluster, instance): (&DbCluster, &InstanceRecord)) -> Option<FoundInstance> {
    Some(FoundInstance {
        identifier: instance.identifier.clone(),
        resource_id: instance.resource_id.clone(),
        cluster: cluster.name.clone(),
        name: cluster.entry(instance)?.name.clone(),
    })
}

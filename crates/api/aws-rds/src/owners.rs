//! The name of the cluster that a resource belongs to, for the limits of access keys.
//!
//! Invariant: a reference is resolved by the same function as in the handlers, so both find the same resource.

use anyhow::Result;
use api_service::Host;

use crate::autoscaling::resource;
use crate::backups::{automated, snapshot_list};
use crate::global;
use crate::model::inventory::{self, Inventory};
use crate::model::names::{self, Kind};
use crate::networking::endpoints;

/// For the identifier, ARN or resource ID of a cluster.
pub fn of_cluster(host: &Host, reference: &str) -> Result<String> {
    Ok(inventory::find(host, reference)?.name)
}

/// For the identifier, ARN or resource ID of an instance.
pub fn of_instance(host: &Host, reference: &str) -> Result<String> {
    Ok(Inventory::of_instance(host, reference)?
        .instance(host, reference)?
        .0
        .name
        .clone())
}

/// For the identifier of a custom endpoint.
pub fn of_endpoint(host: &Host, identifier: &str) -> Result<String> {
    Ok(endpoints::find(&Inventory::load(host)?, identifier)?
        .cluster
        .name
        .clone())
}

/// For the identifier or ARN of a snapshot. A copy belongs to the cluster of its original.
pub fn of_snapshot(host: &Host, reference: &str) -> Result<String> {
    Ok(snapshot_list::find(host, reference)?.1.origin.cluster)
}

/// For the resource ID of a retained backup or of a cluster. The backup comes first, because a new cluster can be named like its ID.
pub fn of_backup(host: &Host, resource_id: &str) -> Result<String> {
    match automated::find_retained(host, resource_id) {
        Err(error) if error.is::<api_service::ApiError>() => of_cluster(host, resource_id),
        retained => Ok(retained?.origin.cluster),
    }
}

/// For a `ResourceId` of Application Auto Scaling.
pub fn of_scalable_resource(host: &Host, id: &str) -> Result<String> {
    Ok(resource::by_id(host, &resource::inventory_of(host, id)?, id)?
        .name
        .clone())
}

/// For the ARN of a scalable target.
pub fn of_scalable_target(host: &Host, arn: &str) -> Result<String> {
    Ok(resource::by_arn(host, &resource::inventory_of(host, arn)?, arn)?
        .name
        .clone())
}

/// For any ARN of RDS. A resource that clusters share has none.
pub fn of_arn(host: &Host, arn: &str) -> Result<Option<String>> {
    let (kind, name) = names::parse_arn(host, arn)?;
    match kind {
        Kind::Cluster => of_cluster(host, name).map(Some),
        Kind::GlobalCluster => Ok(global::clusters::find(host, name)?.local.map(|cluster| cluster.name)),
        Kind::Instance => of_instance(host, name).map(Some),
        Kind::Endpoint => of_endpoint(host, name).map(Some),
        Kind::Snapshot => of_snapshot(host, name).map(Some),
        Kind::ClusterParameterGroup | Kind::ParameterGroup | Kind::SubnetGroup | Kind::Subscription => Ok(None),
        Kind::Proxy | Kind::ProxyEndpoint | Kind::TargetGroup => Ok(None),
    }
}

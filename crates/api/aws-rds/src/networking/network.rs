//! The network parameters and members of clusters and instances.

use std::collections::BTreeSet;

use anyhow::Result;
use api_service::{Call, Host, Input, refuse};
use aws_ec2::{DEFAULT_GROUP_ID, attachments};
use control_api::hosts::{SetConfig, Setting};
use control_api::instances::NameInstance;
use serde_json::{Value, json};

use crate::model::aspect::{Aspect, Occasion, Step, extend};
use crate::model::db_cluster::DbCluster;
use crate::model::inventory::{self, Inventory};
use crate::model::names::Kind;
use crate::model::records::InstanceRecord;
use crate::model::tasks::Task;
use crate::networking::addresses::Addresses;
use crate::networking::instance_endpoints;
use crate::networking::subnet_groups::{self, NETWORK_TYPE};

pub(crate) struct Networking;

impl Aspect for Networking {
    fn configure_cluster(&self, call: &Call<'_>, _: Occasion, cluster: &mut DbCluster) -> Result<Vec<Task>> {
        check_network_type(call.input)?;
        if let Some(name) = subnet_groups::requested(call.input) {
            subnet_groups::find(call.host, &name)?;
            cluster.record.subnet_group = Some(name);
        }
        let groups = BTreeSet::from_iter(call.input.texts("VpcSecurityGroupIds"));
        if groups.is_empty() {
            return Ok(Vec::new());
        }
        let groups = Vec::from_iter(groups.into_iter().map(str::to_owned));
        attachments::check(call.host, &groups)?;
        Ok(vec![Task::SetSecurityGroups(groups)])
    }

    fn configure_instance(
        &self,
        call: &Call<'_>,
        occasion: Occasion,
        cluster: &DbCluster,
        instance: &mut InstanceRecord,
    ) -> Result<Vec<Task>> {
        check_network_type(call.input)?;
        let own_group = subnet_groups::name_of(cluster);
        if subnet_groups::requested(call.input).is_some_and(|name| name != own_group) {
            refuse!(
                "InvalidParameterCombination",
                "An instance has the DB subnet group of its cluster, which is {own_group}."
            );
        }
        let mut tasks = configure_public_access(call, occasion, cluster, instance)?;
        let existing = cluster.actual.as_ref().zip(cluster.entry(instance));
        if existing.is_none_or(|(actual, entry)| actual.identifier_of(entry) != instance.identifier) {
            tasks.push(Task::NameInstance);
        } else if !has_endpoint(cluster, instance) {
            tasks.push(Task::AddInstanceEndpoint);
        }
        Ok(tasks)
    }

    fn describe_clusters(&self, host: &Host, described: &mut [(&DbCluster, Value)]) -> Result<()> {
        let (addresses, attached) = (Addresses::load(host)?, attachments::list(host)?);
        for (cluster, description) in described {
            let custom = cluster.actual.iter().flat_map(|actual| {
                actual
                    .aliases()
                    .map(|(entry, alias)| addresses.of_custom(actual, entry, alias))
            });
            let members = json!({
                "Endpoint": addresses.of_writer(cluster),
                "ReaderEndpoint": addresses.of_readers(cluster),
                "CustomEndpoints": Vec::from_iter(custom),
                "Port": addresses.port(cluster),
                "DBSubnetGroup": subnet_groups::name_of(cluster),
                "VpcSecurityGroups": security_groups(cluster, attached.get(&cluster.name)),
                "NetworkType": NETWORK_TYPE,
            });
            extend(description, members);
        }
        Ok(())
    }

    fn describe_instances(&self, host: &Host, described: &mut [(&DbCluster, &InstanceRecord, Value)]) -> Result<()> {
        let (addresses, attached) = (Addresses::load(host)?, attachments::list(host)?);
        let groups = subnet_groups::all(host)?;
        for (cluster, instance, description) in described {
            let (actual, group) = (
                cluster.actual.as_ref().zip(cluster.entry(instance)),
                subnet_groups::name_of(cluster),
            );
            let members = json!({
                "Endpoint": actual.and_then(|(actual, entry)| addresses.of_instance(actual, entry)),
                "DBSubnetGroup": groups.get(group).map(|found| found.describe(host, group)),
                "VpcSecurityGroups": security_groups(cluster, attached.get(&cluster.name)),
                "PubliclyAccessible": instance.is_publicly_accessible,
                "NetworkType": NETWORK_TYPE,
            });
            extend(description, members);
        }
        Ok(())
    }

    fn has_resource(&self, host: &Host, kind: Kind, name: &str) -> Result<bool> {
        Ok(kind == Kind::SubnetGroup && subnet_groups::all(host)?.contains_key(name))
    }
}

pub(crate) fn set_security_groups(step: &Step<'_>, groups: &[String]) -> Result<()> {
    attachments::attach(
        step.host,
        &step.cluster.name,
        &step.cluster.require_actual()?.identity.id,
        groups,
    )
}

pub(crate) fn add_instance_endpoint(step: &Step<'_>) -> Result<()> {
    if has_endpoint(step.cluster, step.instance()?) {
        return Ok(());
    }
    let entry = step.cluster.require_entry(step.instance()?)?;
    step.run(instance_endpoints::request(entry)).map(drop)
}

/// Gives the work's instance this identifier in SQL and on the command line, together with an endpoint.
pub(crate) fn name_instance(step: &Step<'_>, identifier: Option<&str>) -> Result<()> {
    let name = step.cluster.require_entry(step.instance()?)?.name.clone();
    let identifier = identifier.map(str::to_owned);
    step.run(NameInstance { name, identifier }).map(drop)
}

pub(crate) fn set_endpoint_port(step: &Step<'_>, port: u16) -> Result<()> {
    let setting = Setting::EndpointPort(Some(port));
    step.run(SetConfig { setting }).map(drop)
}

/// Any endpoint may lead to any instance, so one private instance makes the cluster private.
pub(crate) fn apply_public_access(step: &Step<'_>) -> Result<()> {
    let is_private = step.cluster.lasting_instances().any(|instance| instance.is_private);
    if step.cluster.require_actual()?.exposure.is_private != is_private {
        let setting = Setting::PublicAccess(!is_private);
        step.run(SetConfig { setting })?;
    }
    Ok(())
}

/// Makes the instances private that are described so because they were created without remote access.
pub(crate) fn close_private_instances(host: &Host) -> Result<()> {
    if !host.home.network()?.is_remote() {
        return Ok(());
    }
    let is_open = |instance: &InstanceRecord| !instance.is_publicly_accessible && !instance.is_private;
    // Only a cluster of the API has a master user.
    let applies = |cluster: &&DbCluster| cluster.record.master_username.is_some() && cluster.actual.is_some();
    for cluster in Inventory::load(host)?.clusters.iter().filter(applies) {
        if cluster.lasting_instances().any(is_open) {
            let setting = Setting::PublicAccess(false);
            host.run(Some(&cluster.name), SetConfig { setting })?;
            inventory::update(host, &cluster.name, |cluster| {
                let instances = cluster.record.instances.iter_mut();
                instances.for_each(|instance| instance.is_private = !instance.is_publicly_accessible);
                Ok(())
            })?;
        }
    }
    Ok(())
}

fn configure_public_access(
    call: &Call<'_>,
    occasion: Occasion,
    cluster: &DbCluster,
    instance: &mut InstanceRecord,
) -> Result<Vec<Task>> {
    let is_remote = call.host.home.network()?.is_remote();
    let mut others = cluster
        .lasting_instances()
        .filter(|other| other.resource_id != instance.resource_id);
    let has_private = others.any(|other| other.is_private);
    let Some(is_public) = call.input.flag("PubliclyAccessible") else {
        if occasion == Occasion::Creation {
            instance.is_private = has_private || cluster.actual.iter().any(|actual| actual.exposure.is_private);
            instance.is_publicly_accessible = is_remote && !instance.is_private;
        }
        return Ok(Vec::new());
    };
    if is_public && !is_remote {
        refuse!(
            "InvalidVPCNetworkStateFault",
            "PubliclyAccessible needs remote access, which `borealis up --listen` enables."
        );
    }
    (instance.is_publicly_accessible, instance.is_private) = (is_public, !is_public);
    let remark = "PubliclyAccessible takes effect when all instances of the cluster have it";
    let announcement = (is_public && has_private).then(|| Task::Announce(remark.to_owned()));
    Ok([Task::ApplyPublicAccess].into_iter().chain(announcement).collect())
}

fn has_endpoint(cluster: &DbCluster, instance: &InstanceRecord) -> bool {
    let actual = cluster.actual.as_ref().zip(cluster.entry(instance));
    actual.is_some_and(|(actual, entry)| actual.instance_endpoint(entry).is_some())
}

/// The groups after the queued changes, and their status. They are `active` once the allow list has their rules.
pub(crate) fn group_ids(cluster: &DbCluster, attached: Option<&aws_ec2::Attachment>) -> (Vec<String>, &'static str) {
    let queued = cluster.record.pending(None).filter_map(|task| match task {
        Task::SetSecurityGroups(groups) => Some(groups),
        _ => None,
    });
    let cluster_id = cluster.actual.as_ref().map(|actual| &actual.identity.id);
    match (
        queued.last(),
        attached.filter(|one| Some(&one.cluster_id) == cluster_id),
    ) {
        (Some(groups), _) => (groups.clone(), "adding"),
        (None, Some(attached)) if attached.pending.is_some() => (attached.groups.clone(), "modifying"),
        (None, Some(attached)) => (attached.groups.clone(), "active"),
        (None, None) => (vec![DEFAULT_GROUP_ID.to_owned()], "active"),
    }
}

fn security_groups(cluster: &DbCluster, attached: Option<&aws_ec2::Attachment>) -> Value {
    let (groups, status) = group_ids(cluster, attached);
    groups
        .iter()
        .map(|id| json!({"VpcSecurityGroupId": id, "Status": status}))
        .collect()
}

fn check_network_type(input: Input<'_>) -> Result<()> {
    if input
        .text("NetworkType")
        .is_some_and(|name| !name.eq_ignore_ascii_case(NETWORK_TYPE))
    {
        refuse!(
            "NetworkTypeNotSupported",
            "NetworkType must be {NETWORK_TYPE}. `borealis up --listen` enables IPv6 for all clusters."
        );
    }
    Ok(())
}

//! The network parameters and members of clusters and instances.

use std::collections::BTreeSet;

use anyhow::Result;
use api_service::{Call, Host, Input, refuse};
use aws_ec2::{DEFAULT_GROUP_ID, attachments};
use cluster_records::layout::Cluster;
use cluster_records::network::Alias;
use control_api::instances::{AddEndpoint, EndpointKind};
use serde_json::{Value, json};

use crate::model::aspect::{Aspect, Occasion, Step, extend};
use crate::model::db_cluster::DbCluster;
use crate::model::names::Kind;
use crate::model::records::InstanceRecord;
use crate::model::tasks::Task;
use crate::networking::addresses::{Addresses, instance_endpoint_port};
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
        _: Occasion,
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
        let (is_remote, is_public) = (
            call.host.home.network()?.is_remote(),
            call.input.flag("PubliclyAccessible"),
        );
        if is_public == Some(true) && !is_remote {
            refuse!(
                "InvalidVPCNetworkStateFault",
                "PubliclyAccessible needs remote access, which `borealis up --listen` enables."
            );
        }
        instance.is_publicly_accessible = is_public.unwrap_or(instance.is_publicly_accessible);
        // A server's own port is on loopback, so remote clients need an endpoint of the proxy.
        Ok(Vec::from_iter(
            (is_remote && !has_endpoint(cluster, instance)).then_some(Task::AddInstanceEndpoint),
        ))
    }

    fn describe_clusters(&self, host: &Host, described: &mut [(&DbCluster, Value)]) -> Result<()> {
        let (addresses, attached) = (Addresses::load(host)?, attachments::list(host)?);
        for (cluster, description) in described {
            let aliases = cluster.actual.iter().flat_map(Cluster::aliases);
            let members = json!({
                "Endpoint": addresses.writer,
                "ReaderEndpoint": addresses.of_alias(Alias::READER),
                "CustomEndpoints": Vec::from_iter(aliases.map(|(_, alias)| addresses.of_alias(alias))),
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
    let request = AddEndpoint {
        name: format!("instance-{}", entry.identity.lineage()),
        instances: vec![entry.name.clone()],
        is_exclusion: false,
        kind: EndpointKind::Instance,
    };
    step.run(request).map(drop)
}

fn has_endpoint(cluster: &DbCluster, instance: &InstanceRecord) -> bool {
    let actual = cluster.actual.as_ref().zip(cluster.entry(instance));
    actual.is_some_and(|(actual, entry)| instance_endpoint_port(actual, entry).is_some())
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

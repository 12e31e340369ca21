//! The availability zones of clusters and instances.

use anyhow::Result;
use api_service::{Call, Host, refuse};
use cluster_records::hosts::{self, Hosts};
use cluster_records::layout::InstanceEntry;
use control_api::membership::HostRole;

use crate::model::db_cluster::DbCluster;

/// Every volume spans all three. A single host counts as being in the first.
const ZONES: [&str; 3] = ["a", "b", "c"];

pub(crate) fn all(host: &Host) -> [String; 3] {
    ZONES.map(|zone| host.account.zone(zone))
}

pub(crate) fn check(host: &Host, zone: &str) -> Result<()> {
    if !ZONES.iter().any(|one| host.account.is_zone(zone, one)) {
        refuse!(
            "InvalidParameterValue",
            "{zone} is not a valid availability zone. The zones are {}.",
            all(host).join(", ")
        );
    }
    Ok(())
}

pub(crate) fn of_instance(host: &Host, hosts: Option<&Hosts>, entry: &InstanceEntry) -> String {
    let member = hosts.and_then(|hosts| hosts.members.get(hosts::name_of(&entry.host)));
    host.account.zone(member.map_or(ZONES[0], |member| &member.zone))
}

/// The host for a new instance by the parameter `AvailabilityZone`, unless Borealis is to choose one.
pub(crate) fn choose_host(call: &Call<'_>, cluster: &DbCluster) -> Result<Option<String>> {
    const CODE: &str = "InsufficientDBInstanceCapacity";
    let (host, Some(wanted)) = (call.host, call.input.text("AvailabilityZone")) else {
        return Ok(None);
    };
    check(host, wanted)?;
    let zone = ZONES.into_iter().find(|zone| host.account.is_zone(wanted, zone));
    let wanted = host.account.zone(zone.unwrap_or_default());
    let only = match Hosts::load(&host.home)? {
        None => host.account.zone(ZONES[0]),
        Some(hosts) if cluster.lasting_instances().next().is_none() && !cluster.is_secondary() => of_instance(
            host,
            Some(&hosts),
            cluster_records::validation::writer(cluster.require_actual()?)?,
        ),
        Some(hosts) => {
            let mut eligible = hosts
                .members
                .into_iter()
                .filter(|(_, one)| one.roles.contains(&HostRole::Compute) && !one.is_draining);
            match eligible.find(|(_, one)| host.account.zone(&one.zone) == wanted) {
                Some((name, _)) => return Ok(Some(name)),
                None => refuse!(CODE, "No host in {wanted} can take an instance."),
            }
        }
    };
    if only != wanted {
        refuse!(CODE, "This instance can only be created in {only}.");
    }
    Ok(None)
}

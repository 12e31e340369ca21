//! The actions on DB subnet groups.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use api_service::{Action, Call, Host, Input, listing, refuse};
use aws_ec2::vpc;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::model::db_cluster::DbCluster;
use crate::model::inventory::Inventory;
use crate::model::names::Kind;
use crate::model::store::Table;
use crate::model::tag_sets;

pub(crate) const ACTIONS: &[Action] = &[
    Action::write(
        "CreateDBSubnetGroup",
        create,
        "DBSubnetGroupName DBSubnetGroupDescription SubnetIds Tags",
    )
    .differs("A group does not restrict where instances run or which addresses they have."),
    Action::read(
        "DescribeDBSubnetGroups",
        describe,
        "DBSubnetGroupName MaxRecords Marker",
    ),
    Action::write(
        "ModifyDBSubnetGroup",
        modify,
        "DBSubnetGroupName DBSubnetGroupDescription SubnetIds",
    ),
    Action::write("DeleteDBSubnetGroup", delete, "DBSubnetGroupName"),
];

pub(crate) const NETWORK_TYPE: &str = "IPV4";
/// The group with all subnets, which is not stored.
const DEFAULT: &str = "default";
const GROUPS: Table<SubnetGroup> = Table::new("api/rds/subnet-groups/");
const GROUPS_MAX: usize = 200;
/// A group's name, and its description.
const TEXT_BYTES_MAX: usize = 255;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct SubnetGroup {
    description: String,
    subnets: BTreeSet<String>,
}

impl SubnetGroup {
    fn new(description: &str, subnets: &[&str]) -> Result<SubnetGroup> {
        if TEXT_BYTES_MAX < description.len() {
            refuse!(
                "InvalidParameterValue",
                "A description has at most {TEXT_BYTES_MAX} bytes."
            );
        }
        let subnets = existing_subnets(subnets)?;
        if subnets.len() < 2 {
            refuse!(
                "DBSubnetGroupDoesNotCoverEnoughAZs",
                "A DB subnet group must cover at least two availability zones."
            );
        }
        Ok(SubnetGroup {
            description: description.to_owned(),
            subnets,
        })
    }

    pub(crate) fn describe(&self, host: &Host, name: &str) -> Value {
        let subnets = vpc::SUBNETS
            .iter()
            .filter(|(id, _)| self.subnets.contains(*id))
            .map(|(id, zone)| {
                let zone = json!({"Name": host.account.zone(zone)});
                json!({"SubnetIdentifier": id, "SubnetAvailabilityZone": zone, "SubnetStatus": "Active"})
            });
        json!({
            "DBSubnetGroupName": name, "DBSubnetGroupDescription": self.description,
            "DBSubnetGroupArn": Kind::SubnetGroup.arn(host, name), "VpcId": vpc::ID, "SubnetGroupStatus": "Complete",
            "Subnets": Vec::from_iter(subnets), "SupportedNetworkTypes": [NETWORK_TYPE],
        })
    }
}

/// Refuses a subnet that does not exist.
pub(crate) fn existing_subnets(subnets: &[&str]) -> Result<BTreeSet<String>> {
    let known = vpc::SUBNETS.map(|(id, _)| id);
    if let Some(unknown) = subnets.iter().find(|id| !known.contains(id)) {
        refuse!(
            "InvalidSubnet",
            "The subnet {unknown} does not exist. The subnets are {}.",
            known.join(", ")
        );
    }
    Ok(subnets.iter().copied().map(str::to_owned).collect())
}

pub(crate) fn all(host: &Host) -> Result<BTreeMap<String, SubnetGroup>> {
    let mut groups = GROUPS.list(host)?;
    groups.insert(
        DEFAULT.to_owned(),
        SubnetGroup::new(DEFAULT, &vpc::SUBNETS.map(|(id, _)| id))?,
    );
    Ok(groups)
}

pub(crate) fn find(host: &Host, name: &str) -> Result<SubnetGroup> {
    all(host)?.remove(name).ok_or_else(|| Kind::SubnetGroup.not_found(name))
}

/// The name of a cluster's group.
pub(crate) fn name_of(cluster: &DbCluster) -> &str {
    cluster.record.subnet_group.as_deref().unwrap_or(DEFAULT)
}

/// The parameter `DBSubnetGroupName`, in lowercase.
pub(crate) fn requested(input: Input<'_>) -> Option<String> {
    input
        .text("DBSubnetGroupName")
        .filter(|name| !name.is_empty())
        .map(str::to_ascii_lowercase)
}

fn create(call: &Call<'_>) -> Result<Value> {
    let (name, tags) = (changeable_name(call.input)?, tag_sets::parse(call.input)?);
    let group = SubnetGroup::new(
        call.input.required("DBSubnetGroupDescription")?,
        &call.input.texts("SubnetIds"),
    )?;
    if GROUPS_MAX <= all(call.host)?.len() {
        refuse!(
            "DBSubnetGroupQuotaExceeded",
            "There can be at most {GROUPS_MAX} DB subnet groups."
        );
    }
    GROUPS.update(call.host, &name, |stored| match stored.replace(group.clone()) {
        Some(_) => refuse!(
            "DBSubnetGroupAlreadyExists",
            "The DB subnet group {name} already exists."
        ),
        None => Ok(()),
    })?;
    tag_sets::replace(call.host, Kind::SubnetGroup, &name, &tags)?;
    Ok(json!({"DBSubnetGroup": group.describe(call.host, &name)}))
}

fn describe(call: &Call<'_>) -> Result<Value> {
    let groups = match requested(call.input) {
        Some(name) => vec![(name.clone(), find(call.host, &name)?)],
        None => all(call.host)?.into_iter().collect(),
    };
    let (groups, marker) = listing::page(call.input, groups, |(name, _)| name.clone())?;
    let groups = Vec::from_iter(groups.iter().map(|(name, group)| group.describe(call.host, name)));
    Ok(json!({"DBSubnetGroups": groups, "Marker": marker}))
}

fn modify(call: &Call<'_>) -> Result<Value> {
    let name = changeable_name(call.input)?;
    GROUPS.update(call.host, &name, |stored| {
        let group = stored.as_mut().ok_or_else(|| Kind::SubnetGroup.not_found(&name))?;
        let description = call
            .input
            .text("DBSubnetGroupDescription")
            .unwrap_or(&group.description);
        *group = SubnetGroup::new(description, &call.input.texts("SubnetIds"))?;
        Ok(json!({"DBSubnetGroup": group.describe(call.host, &name)}))
    })
}

fn delete(call: &Call<'_>) -> Result<Value> {
    let name = changeable_name(call.input)?;
    find(call.host, &name)?;
    if let Some(user) = Inventory::load(call.host)?
        .clusters
        .iter()
        .find(|cluster| name_of(cluster) == name)
    {
        refuse!(
            "InvalidDBSubnetGroupStateFault",
            "The cluster {} uses the DB subnet group {name}.",
            user.name
        );
    }
    GROUPS.delete(call.host, &name)?;
    tag_sets::delete(call.host, Kind::SubnetGroup, &name)?;
    Ok(json!({}))
}

fn changeable_name(input: Input<'_>) -> Result<String> {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "._- ".contains(letter);
    match requested(input) {
        Some(name) if name != DEFAULT && name.len() <= TEXT_BYTES_MAX && name.chars().all(is_plain) => Ok(name),
        _ => refuse!(
            "InvalidParameterValue",
            "DBSubnetGroupName has up to {TEXT_BYTES_MAX} letters, digits, periods, underscores, spaces and hyphens, and is not default."
        ),
    }
}

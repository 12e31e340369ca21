//! Creates, describes and deletes security groups.

use std::collections::BTreeMap;

use anyhow::Result;
use api_service::{Account, Action, Call, refuse, tagging};
use serde_json::{Value, json};

use crate::listing::Listing;
use crate::permissions::{Direction, Peer, Permission, Traffic};
use crate::state::{Group, Rule, State, resource_id};
use crate::{attachments, tags, vpc};

const GROUPS_MAX: usize = 200;
/// A group's name, and its description.
const TEXT_BYTES_MAX: usize = 255;

pub(crate) const ACTIONS: &[Action] = &[
    Action::write(
        "CreateSecurityGroup",
        create,
        "GroupName Description VpcId TagSpecifications",
    ),
    Action::read(
        "DescribeSecurityGroups",
        describe,
        "GroupIds GroupNames Filters MaxResults NextToken",
    )
    .differs("The default group shows the setting `allow`, and cannot be changed through the API."),
    Action::write("DeleteSecurityGroup", delete, "GroupId GroupName"),
];

const LISTING: Listing = Listing {
    result: "SecurityGroups",
    key: &["GroupId"],
    selectors: &[("GroupIds", "GroupId"), ("GroupNames", "GroupName")],
    not_found: "InvalidGroup.NotFound",
    filters: &[
        ("group-id", "GroupId"),
        ("group-name", "GroupName"),
        ("description", "Description"),
        ("vpc-id", "VpcId"),
        ("owner-id", "OwnerId"),
        ("ip-permission.cidr", "IpPermissions.IpRanges.CidrIp"),
        ("ip-permission.from-port", "IpPermissions.FromPort"),
        ("ip-permission.to-port", "IpPermissions.ToPort"),
        ("ip-permission.protocol", "IpPermissions.IpProtocol"),
        ("ip-permission.group-id", "IpPermissions.UserIdGroupPairs.GroupId"),
        (
            "egress.ip-permission.group-id",
            "IpPermissionsEgress.UserIdGroupPairs.GroupId",
        ),
    ],
};

fn create(call: &Call<'_>) -> Result<Value> {
    let (name, description) = (call.input.required("GroupName")?, call.input.required("Description")?);
    let is_plain = |text: &str| text.len() <= TEXT_BYTES_MAX && !text.contains(char::is_control);
    if !is_plain(name) || !is_plain(description) || name.starts_with("sg-") {
        refuse!(
            "InvalidParameterValue",
            "A name or description has up to {TEXT_BYTES_MAX} bytes of text, and no name begins with sg-."
        );
    }
    vpc::check_id(call.input.text("VpcId").unwrap_or(vpc::ID))?;
    let outbound = Permission::all(Direction::Egress, Default::default());
    let group = Group {
        id: resource_id("sg")?,
        name: name.to_owned(),
        description: description.to_owned(),
        rules: vec![Rule::plain(resource_id("sgr")?, outbound)],
        tags: tags::specified(call.input, tags::GROUP)?,
    };
    State::update(call.host, |state| {
        if state.groups.values().any(|other| other.name.eq_ignore_ascii_case(name)) {
            refuse!("InvalidGroup.Duplicate", "The security group '{name}' already exists.");
        }
        if GROUPS_MAX <= state.groups.len() {
            refuse!(
                "SecurityGroupLimitExceeded",
                "There can be at most {GROUPS_MAX} security groups."
            );
        }
        state.groups.insert(group.id.clone(), group.clone());
        Ok(())
    })?;
    let arn = arn(&call.host.account, &group);
    Ok(json!({"GroupId": group.id, "SecurityGroupArn": arn, "Tags": tagging::list(&group.tags)}))
}

fn describe(call: &Call<'_>) -> Result<Value> {
    let account = &call.host.account;
    let describe = |group: &Group| {
        json!({
            "GroupId": group.id, "GroupName": group.name, "Description": group.description, "VpcId": vpc::ID,
            "OwnerId": account.id, "SecurityGroupArn": arn(account, group), "Tags": tagging::list(&group.tags),
            "IpPermissions": permissions(account, group, Direction::Ingress),
            "IpPermissionsEgress": permissions(account, group, Direction::Egress),
        })
    };
    LISTING.answer(
        call.input,
        State::load(call.host)?.groups.values().map(describe).collect(),
    )
}

fn delete(call: &Call<'_>) -> Result<Value> {
    State::update(call.host, |state| {
        let id = state.requested(call.input)?.id.clone();
        attachments::forget_removed(call.host, state)?;
        if let Some((cluster, _)) = state.attachments.iter().find(|(_, one)| one.groups.contains(&id)) {
            refuse!(
                "DependencyViolation",
                "The cluster {cluster} uses the security group {id}."
            );
        }
        state.groups.remove(&id);
        Ok(json!({"Return": true, "GroupId": id}))
    })
}

fn arn(account: &Account, group: &Group) -> String {
    account.arn("ec2", &format!("{}/{}", tags::GROUP, group.id))
}

/// The rules of one direction, grouped by their protocols and ports.
fn permissions(account: &Account, group: &Group, direction: Direction) -> Vec<Value> {
    let mut ranges = BTreeMap::<Traffic, [Vec<Value>; 3]>::new();
    for rule in group.rules.iter().filter(|rule| rule.permission.direction == direction) {
        let ([ipv4, ipv6, groups], description) =
            (ranges.entry(rule.permission.traffic).or_default(), &rule.description);
        match &rule.permission.peer {
            Peer::Network(network) if network.addr().is_ipv4() => {
                ipv4.push(json!({"CidrIp": network, "Description": description}))
            }
            Peer::Network(network) => ipv6.push(json!({"CidrIpv6": network, "Description": description})),
            Peer::Group(id) => groups.push(json!({"GroupId": id, "UserId": account.id, "Description": description})),
        }
    }
    let described = ranges.into_iter().map(|(traffic, [ipv4, ipv6, groups])| {
        let (protocol, first, last) = traffic.shown();
        json!({
            "IpProtocol": protocol, "FromPort": first, "ToPort": last,
            "IpRanges": ipv4, "Ipv6Ranges": ipv6, "UserIdGroupPairs": groups, "PrefixListIds": [],
        })
    });
    described.collect()
}

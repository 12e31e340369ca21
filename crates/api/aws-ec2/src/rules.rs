//! Adds, changes, describes and revokes the rules of security groups.

use anyhow::Result;
use api_service::{Account, Action, ApiError, Call, refuse, tagging};
use cluster_records::network::ALLOWED_NETWORKS_MAX;
use serde_json::{Value, json};

use crate::listing::Listing;
use crate::permissions::Direction::{self, Egress, Ingress};
use crate::permissions::Peer;
use crate::state::{Group, Rule, State, resource_id};
use crate::{attachments, permissions, tags};

/// The inbound rules of one group, as in EC2.
const RULES_MAX: usize = 60;
const _: () = assert!(RULES_MAX * attachments::GROUPS_MAX <= ALLOWED_NETWORKS_MAX);

const NOT_FOUND: &str = "InvalidSecurityGroupRuleId.NotFound";

pub(crate) const ACTIONS: &[Action] = &[
    Action::write(
        "AuthorizeSecurityGroupIngress",
        |call| authorize(call, Ingress),
        "GroupId GroupName IpPermissions IpProtocol FromPort ToPort CidrIp TagSpecifications",
    )
    .differs(
        "A security group as the source admits no remote client, because it has no members. A rule for the engine's standard port applies whichever port the cluster has.",
    ),
    Action::write(
        "AuthorizeSecurityGroupEgress",
        |call| authorize(call, Egress),
        "GroupId IpPermissions TagSpecifications",
    )
    .differs("Outbound traffic is not filtered, so a rule must allow all of it."),
    Action::write(
        "RevokeSecurityGroupIngress",
        |call| revoke(call, Ingress),
        "GroupId GroupName IpPermissions IpProtocol FromPort ToPort CidrIp SecurityGroupRuleIds",
    ),
    Action::write(
        "RevokeSecurityGroupEgress",
        |call| revoke(call, Egress),
        "GroupId IpPermissions SecurityGroupRuleIds",
    )
    .differs("The rule is removed, as Terraform requires, but outbound traffic is never filtered."),
    Action::write("ModifySecurityGroupRules", modify, "GroupId SecurityGroupRules"),
    Action::read(
        "DescribeSecurityGroupRules",
        describe,
        "SecurityGroupRuleIds Filters MaxResults NextToken",
    ),
];

fn authorize(call: &Call<'_>, direction: Direction) -> Result<Value> {
    let (tags, mut rules) = (tags::specified(call.input, tags::RULE)?, Vec::new());
    let requested = permissions::of_request(call.input, direction)?;
    if requested.is_empty() {
        return Err(ApiError::missing("IpPermissions").into());
    }
    check_count(requested.len())?;
    for (permission, description) in requested {
        rules.push(Rule {
            id: resource_id("sgr")?,
            permission,
            description,
            tags: tags.clone(),
        });
    }
    attachments::update(call.host, |state| {
        let group = state.requested(call.input)?;
        group.rules.extend_from_slice(&rules);
        check(group)?;
        let added = Vec::from_iter(rules.iter().map(|rule| description(&call.host.account, group, rule)));
        Ok(json!({"Return": true, "SecurityGroupRules": added}))
    })
}

fn revoke(call: &Call<'_>, direction: Direction) -> Result<Value> {
    let (requested, ids) = (
        permissions::of_request(call.input, direction)?,
        call.input.texts("SecurityGroupRuleIds"),
    );
    if requested.is_empty() && ids.is_empty() {
        return Err(ApiError::missing("IpPermissions").into());
    }
    attachments::update(call.host, |state| {
        let rules = &mut state.requested(call.input)?.rules;
        for (permission, _) in &requested {
            if rules.extract_if(.., |rule| rule.permission == *permission).count() == 0 {
                refuse!(
                    "InvalidPermission.NotFound",
                    "The specified rule does not exist in this security group."
                );
            }
        }
        for id in &ids {
            let found = rules
                .iter()
                .position(|rule| rule.id == *id && rule.permission.direction == direction);
            rules.remove(found.ok_or_else(|| not_found(id))?);
        }
        Ok(json!({"Return": true}))
    })
}

fn modify(call: &Call<'_>) -> Result<Value> {
    attachments::update(call.host, |state| {
        let group = state.requested(call.input)?;
        for update in call.input.list("SecurityGroupRules") {
            let id = update.required("SecurityGroupRuleId")?;
            let rule = group
                .rules
                .iter_mut()
                .find(|rule| rule.id == id)
                .ok_or_else(|| not_found(id))?;
            let wanted = update
                .structure("SecurityGroupRule")
                .ok_or_else(|| ApiError::missing("SecurityGroupRule"))?;
            (rule.permission, rule.description) = permissions::of_rule(wanted, rule.permission.direction)?;
        }
        check(group).map(|()| json!({"Return": true}))
    })
}

fn describe(call: &Call<'_>) -> Result<Value> {
    let listing = Listing {
        result: "SecurityGroupRules",
        key: &["SecurityGroupRuleId"],
        selectors: &[("SecurityGroupRuleIds", "SecurityGroupRuleId")],
        not_found: NOT_FOUND,
        filters: &[
            ("group-id", "GroupId"),
            ("security-group-rule-id", "SecurityGroupRuleId"),
        ],
    };
    let mut items = Vec::new();
    for group in State::load(call.host)?.groups.values() {
        items.extend(
            group
                .rules
                .iter()
                .map(|rule| description(&call.host.account, group, rule)),
        );
    }
    listing.answer(call.input, items)
}

/// Checks a group's rules after a change.
fn check(group: &Group) -> Result<()> {
    for (index, permission) in group.permissions().enumerate() {
        permission.check_enforceable()?;
        if group.permissions().take(index).any(|earlier| earlier == permission) {
            refuse!("InvalidPermission.Duplicate", "The specified rule already exists.");
        }
    }
    check_count(group.permissions().filter(|one| one.direction == Ingress).count())
}

fn check_count(count: usize) -> Result<()> {
    if RULES_MAX < count {
        refuse!(
            "RulesPerSecurityGroupLimitExceeded",
            "A security group has at most {RULES_MAX} inbound rules."
        );
    }
    Ok(())
}

fn description(account: &Account, group: &Group, rule: &Rule) -> Value {
    let (protocol, first, last) = rule.permission.traffic.shown();
    let (member, peer) = match &rule.permission.peer {
        Peer::Network(network) if network.addr().is_ipv4() => ("CidrIpv4", json!(network)),
        Peer::Network(network) => ("CidrIpv6", json!(network)),
        Peer::Group(id) => ("ReferencedGroupInfo", json!({"GroupId": id, "UserId": account.id})),
    };
    json!({
        "SecurityGroupRuleId": rule.id, "GroupId": group.id, "GroupOwnerId": account.id,
        "SecurityGroupRuleArn": account.arn("ec2", &format!("{}/{}", tags::RULE, rule.id)),
        "IsEgress": rule.permission.direction == Egress, "IpProtocol": protocol, member: peer,
        "FromPort": first.map_or(-1, i32::from), "ToPort": last.map_or(-1, i32::from),
        "Description": rule.description, "Tags": tagging::list(&rule.tags),
    })
}

fn not_found(id: &str) -> ApiError {
    ApiError::new(NOT_FOUND, format!("The security group has no rule '{id}'."))
}

//! IAM roles, such as the one for Enhanced Monitoring. A role grants nothing, and nobody can assume it.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use api_service::{Action, ApiError, Call, Input, listing, refuse, tagging};
use cluster_records::identity::new_id;
use cluster_records::records;
use control_api::time::Time;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The actions of IAM.
pub const ACTIONS: &[Action] = &[
    Action::write("CreateRole", create, "RoleName Tags")
        .records("Path AssumeRolePolicyDocument Description MaxSessionDuration PermissionsBoundary")
        .differs("A role grants nothing, and nobody can assume it."),
    Action::read(
        "GetRole",
        |call| Ok(json!({"Role": describe(call, &get(call)?)})),
        "RoleName",
    ),
    Action::read("ListRoles", list, "PathPrefix Marker MaxItems"),
    Action::write("UpdateRole", |call| update(call).map(|_| json!({})), "RoleName")
        .records("Description MaxSessionDuration"),
    Action::write(
        "UpdateRoleDescription",
        |call| Ok(json!({"Role": describe(call, &update(call)?)})),
        "RoleName",
    )
    .records("Description"),
    Action::write(
        "UpdateAssumeRolePolicy",
        |call| update(call).map(|_| json!({})),
        "RoleName",
    )
    .records("PolicyDocument"),
    Action::write("TagRole", |call| update(call).map(|_| json!({})), "RoleName Tags"),
    Action::write("UntagRole", |call| update(call).map(|_| json!({})), "RoleName TagKeys"),
    Action::read(
        "ListRoleTags",
        |call| Ok(json!({"Tags": tagging::list(&get(call)?.tags)})),
        "RoleName",
    ),
    Action::write("DeleteRole", delete, "RoleName"),
    Action::write("AttachRolePolicy", attach, "RoleName").records("PolicyArn"),
    Action::write("DetachRolePolicy", detach, "RoleName").records("PolicyArn"),
    Action::read("ListAttachedRolePolicies", list_policies, "RoleName"),
    Action::read(
        "ListRolePolicies",
        |call| get(call).map(|_| json!({"PolicyNames": []})),
        "RoleName",
    ),
    Action::read(
        "ListInstanceProfilesForRole",
        |call| get(call).map(|_| json!({"InstanceProfiles": []})),
        "RoleName",
    ),
    Action::refused(
        "PutRolePolicy",
        "Policies have no effect. Limit an access key with `borealis key add --action`.",
    ),
];

const PREFIX: &str = "api/iam/roles/";
const ROLES_MAX: usize = 200;
const NAME_BYTES_MAX: usize = 64;
const ROLE_BYTES_MAX: usize = 32 << 10;
const SESSION_SECONDS_MIN: u32 = 3600;
const SESSION_SECONDS_MAX: u32 = 43_200;

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct Role {
    name: String,
    id: String,
    path: String,
    created_at: Option<Time>,
    trust_policy: String,
    description: Option<String>,
    session_seconds_max: Option<u32>,
    boundary: Option<String>,
    policies: BTreeSet<String>,
    tags: BTreeMap<String, String>,
}

fn create(call: &Call<'_>) -> Result<Value> {
    let (store, input) = (call.host.home.store()?, call.input);
    let (name, path) = (input.required("RoleName")?, input.text("Path").unwrap_or("/"));
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "+=,.@_-".contains(letter);
    if NAME_BYTES_MAX < name.len() || !name.chars().all(is_plain) || !path.starts_with('/') || !path.ends_with('/') {
        refuse!(
            "ValidationError",
            "RoleName has up to {NAME_BYTES_MAX} letters, digits and +=,.@_-, and Path begins and ends with /."
        );
    }
    if ROLES_MAX <= records::read(&store, PREFIX)?.len() {
        refuse!("LimitExceeded", "A directory has at most {ROLES_MAX} roles.");
    }
    let mut role = Role {
        name: name.to_owned(),
        id: format!("AROA{}", new_id()?.to_uppercase()),
        path: path.to_owned(),
        created_at: Some(Time::now()),
        boundary: input.text("PermissionsBoundary").map(str::to_owned),
        ..Role::default()
    };
    configure(input, &mut role)?;
    check_size(&role)?;
    records::update(&store, &key(call)?, |record| match record.replace(role.clone()) {
        Some(_) => refuse!("EntityAlreadyExists", "Role with name {name} already exists."),
        None => Ok(json!({"Role": describe(call, &role)})),
    })
}

fn list(call: &Call<'_>) -> Result<Value> {
    let mut roles: Vec<Role> = records::list(&call.host.home.store()?, PREFIX)?;
    roles.retain(|role| role.path.starts_with(call.input.text("PathPrefix").unwrap_or_default()));
    let count = call.input.integer_within("MaxItems", 1, 1000)?.unwrap_or(100);
    let (page, marker) = listing::page_after(call.input.text("Marker"), count, roles, |role| role.name.clone())?;
    let roles = Value::from_iter(page.iter().map(|role| describe(call, role)));
    Ok(json!({"Roles": roles, "IsTruncated": marker.is_some(), "Marker": marker}))
}

fn update(call: &Call<'_>) -> Result<Role> {
    change(call, &|role| configure(call.input, role))
}

fn delete(call: &Call<'_>) -> Result<Value> {
    records::update(&call.host.home.store()?, &key(call)?, |record: &mut Option<Role>| {
        if !record.take().ok_or_else(missing)?.policies.is_empty() {
            refuse!(
                "DeleteConflict",
                "Cannot delete entity, must detach all policies first."
            );
        }
        Ok(json!({}))
    })
}

fn attach(call: &Call<'_>) -> Result<Value> {
    let arn = call.input.required("PolicyArn")?;
    change(call, &|role| {
        role.policies.insert(arn.to_owned());
        Ok(())
    })?;
    Ok(json!({}))
}

fn detach(call: &Call<'_>) -> Result<Value> {
    let arn = call.input.required("PolicyArn")?;
    change(call, &|role| match role.policies.remove(arn) {
        true => Ok(()),
        false => refuse!("NoSuchEntity", "The policy is not attached to the role."),
    })?;
    Ok(json!({}))
}

fn list_policies(call: &Call<'_>) -> Result<Value> {
    let describe = |arn: &String| json!({"PolicyArn": arn, "PolicyName": arn.rsplit('/').next()});
    Ok(json!({"AttachedPolicies": Value::from_iter(get(call)?.policies.iter().map(describe))}))
}

fn configure(input: Input<'_>, role: &mut Role) -> Result<()> {
    if let Some(policy) = input.text("AssumeRolePolicyDocument").or(input.text("PolicyDocument")) {
        if serde_json::from_str::<serde::de::IgnoredAny>(policy).is_err() {
            refuse!("MalformedPolicyDocument", "The policy is not JSON.");
        }
        policy.clone_into(&mut role.trust_policy);
    }
    role.description = input.text("Description").map(str::to_owned).or(role.description.take());
    let seconds = input.integer_within("MaxSessionDuration", SESSION_SECONDS_MIN, SESSION_SECONDS_MAX)?;
    role.session_seconds_max = seconds.or(role.session_seconds_max);
    tagging::change(&mut role.tags, input)
}

fn check_size(role: &Role) -> Result<()> {
    if ROLE_BYTES_MAX < serde_json::to_vec(role)?.len() {
        refuse!("LimitExceeded", "A role has at most {ROLE_BYTES_MAX} bytes.");
    }
    Ok(())
}

fn describe(call: &Call<'_>, role: &Role) -> Value {
    let boundary = |arn| json!({"PermissionsBoundaryType": "Policy", "PermissionsBoundaryArn": arn});
    json!({
        "RoleName": role.name, "RoleId": role.id, "Path": role.path, "CreateDate": role.created_at,
        "Arn": format!("arn:aws:iam::{}:role{}{}", call.host.account.id, role.path, role.name),
        // IAM returns policies in the encoding of URLs.
        "AssumeRolePolicyDocument": utf8_percent_encode(&role.trust_policy, NON_ALPHANUMERIC).to_string(),
        "Description": role.description, "MaxSessionDuration": role.session_seconds_max.unwrap_or(SESSION_SECONDS_MIN),
        "PermissionsBoundary": role.boundary.as_ref().map(boundary), "Tags": tagging::list(&role.tags),
    })
}

fn get(call: &Call<'_>) -> Result<Role> {
    Ok(records::get(&call.host.home.store()?, &key(call)?)?
        .ok_or_else(missing)?
        .0)
}

fn change(call: &Call<'_>, change: &dyn Fn(&mut Role) -> Result<()>) -> Result<Role> {
    records::update(&call.host.home.store()?, &key(call)?, |record| {
        let role = record.as_mut().ok_or_else(missing)?;
        change(role)?;
        check_size(role).map(|()| role.clone())
    })
}

/// The names of roles do not differ by case.
fn key(call: &Call<'_>) -> Result<String> {
    Ok(format!(
        "{PREFIX}{}",
        call.input.required("RoleName")?.to_ascii_lowercase()
    ))
}

fn missing() -> ApiError {
    ApiError::new("NoSuchEntity", "The role does not exist.")
}

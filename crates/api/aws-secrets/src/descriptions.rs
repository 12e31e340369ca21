//! The actions that describe secrets without their values.

use anyhow::Result;
use api_service::{Action, Call, Input, listing, refuse, tagging};
use serde_json::{Value, json};

use crate::secret::Secret;
use crate::storage;

pub(crate) const ACTIONS: &[Action] = &[
    Action::read("DescribeSecret", describe, "SecretId"),
    Action::read(
        "ListSecrets",
        list,
        "Filters IncludePlannedDeletion MaxResults NextToken",
    )
    .differs("Secrets are sorted by name, and all filters are case-sensitive."),
    Action::read(
        "ListSecretVersionIds",
        list_versions,
        "SecretId IncludeDeprecated MaxResults NextToken",
    ),
    Action::read("GetResourcePolicy", policy, "SecretId").differs("No secret has a policy."),
];

fn describe(call: &Call<'_>) -> Result<Value> {
    let secret = storage::get(call.host, call.input.required("SecretId")?)?;
    Ok(description(&secret, "VersionIdsToStages"))
}

fn list(call: &Call<'_>) -> Result<Value> {
    let mut secrets = storage::list(call.host)?;
    secrets.retain(|secret| call.limits.permits_owner(crate::owners::of(secret)));
    secrets.retain(|secret| secret.erase_at.is_none() || call.input.flag("IncludePlannedDeletion") == Some(true));
    for filter in call.input.list("Filters") {
        let (field, patterns) = (filtered_field(filter.required("Key")?)?, filter.texts("Values"));
        secrets.retain(|secret| patterns.iter().any(|pattern| matches(&field(secret), pattern)));
    }
    let (secrets, token) = page(call.input, secrets, |secret| secret.name.clone())?;
    let listed = secrets
        .iter()
        .map(|secret| description(secret, "SecretVersionsToStages"));
    Ok(json!({"SecretList": Value::from_iter(listed), "NextToken": token}))
}

fn list_versions(call: &Call<'_>) -> Result<Value> {
    let secret = storage::get(call.host, call.input.required("SecretId")?)?;
    let (versions, token) = page(call.input, secret.versions.clone(), |version| version.id.clone())?;
    let listed = versions.iter().map(
        |one| json!({"VersionId": one.id, "VersionStages": secret.stages_of(&one.id), "CreatedDate": one.created_at}),
    );
    Ok(json!({"ARN": secret.arn, "Name": secret.name, "Versions": Value::from_iter(listed), "NextToken": token}))
}

fn policy(call: &Call<'_>) -> Result<Value> {
    let secret = storage::get(call.host, call.input.required("SecretId")?)?;
    Ok(json!({"ARN": secret.arn, "Name": secret.name}))
}

/// The two shapes that describe a secret have different names for its versions.
fn description(secret: &Secret, versions_member: &str) -> Value {
    let versions = secret
        .versions
        .iter()
        .map(|version| (&version.id, secret.stages_of(&version.id)));
    json!({
        "ARN": secret.arn,
        "Name": secret.name,
        "Description": secret.description,
        "Tags": tagging::list(&secret.tags),
        "OwningService": secret.is_managed().then_some("rds"),
        "RotationEnabled": secret.rotation.next_at.is_some(),
        "RotationRules": secret.rotation.rules,
        "LastRotatedDate": secret.rotation.rotated_at,
        "NextRotationDate": secret.rotation.next_at,
        "CreatedDate": secret.created_at,
        "LastChangedDate": secret.changed_at,
        "DeletedDate": secret.erase_at,
        versions_member: Value::from_iter(versions),
    })
}

fn filtered_field(key: &str) -> Result<fn(&Secret) -> Vec<&str>> {
    Ok(match key {
        "name" => |secret| vec![&secret.name],
        "description" => |secret| Vec::from_iter(secret.description.as_deref()),
        "tag-key" => |secret| secret.tags.keys().map(String::as_str).collect(),
        "tag-value" => |secret| secret.tags.values().map(String::as_str).collect(),
        "owning-service" => |secret| Vec::from_iter(secret.is_managed().then_some("rds")),
        _ => refuse!(
            "InvalidParameterException",
            "The filters are name, description, tag-key, tag-value and owning-service."
        ),
    })
}

/// A pattern is a prefix, which `!` negates.
fn matches(values: &[&str], pattern: &str) -> bool {
    let negated = pattern.strip_prefix('!');
    values.iter().any(|value| value.starts_with(negated.unwrap_or(pattern))) == negated.is_none()
}

fn page<T>(input: Input<'_>, items: Vec<T>, key: fn(&T) -> String) -> Result<(Vec<T>, Option<String>)> {
    let count = input.integer_within("MaxResults", 1, 100)?.unwrap_or(100);
    listing::page_after(input.text("NextToken"), count, items, key)
}

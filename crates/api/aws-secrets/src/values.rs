//! The actions that read and write the values of secrets.

use anyhow::Result;
use api_service::{Action, Call, refuse};
use serde_json::{Value, json};

use crate::secret::{Content, Version};
use crate::storage;

pub(crate) const ACTIONS: &[Action] = &[
    Action::write("GetSecretValue", get, "SecretId VersionId VersionStage"),
    Action::write(
        "PutSecretValue",
        put,
        "SecretId SecretString SecretBinary ClientRequestToken VersionStages",
    )
    .differs("A version is discarded as soon as it has no staging label."),
    Action::write(
        "UpdateSecretVersionStage",
        move_stage,
        "SecretId VersionStage RemoveFromVersionId MoveToVersionId",
    ),
];

fn get(call: &Call<'_>) -> Result<Value> {
    let secret = storage::get(call.host, call.input.required("SecretId")?)?;
    secret.require_active()?;
    let version = secret.version(call.input.text("VersionId"), call.input.text("VersionStage"))?;
    let (member, value) = match &version.content {
        Content::Text(text) => ("SecretString", text),
        Content::Base64(encoded) => ("SecretBinary", encoded),
    };
    Ok(json!({
        "ARN": secret.arn,
        "Name": secret.name,
        "VersionId": version.id,
        "VersionStages": secret.stages_of(&version.id),
        "CreatedDate": version.created_at,
        member: value,
    }))
}

fn put(call: &Call<'_>) -> Result<Value> {
    let Some(version) = Version::of(call.input)? else {
        refuse!("InvalidRequestException", "Give either SecretString or SecretBinary.");
    };
    let secret = storage::change(call.host, call.input.required("SecretId")?, &|secret| {
        secret.require_active()?;
        secret.require_unmanaged()?;
        secret.put(&version, &call.input.texts("VersionStages"))
    })?;
    let stages = secret.stages_of(&version.id);
    Ok(json!({"ARN": secret.arn, "Name": secret.name, "VersionId": version.id, "VersionStages": stages}))
}

fn move_stage(call: &Call<'_>) -> Result<Value> {
    let stage = call.input.required("VersionStage")?;
    let (from, to) = (
        call.input.text("RemoveFromVersionId"),
        call.input.text("MoveToVersionId"),
    );
    let secret = storage::change(call.host, call.input.required("SecretId")?, &|secret| {
        secret.require_active()?;
        secret.require_unmanaged()?;
        let holder = secret.stages.get(stage).map(String::as_str);
        if holder != from && holder != to {
            refuse!(
                "InvalidParameterException",
                "RemoveFromVersionId must name the version that has the staging label."
            );
        }
        secret.move_stage(stage, to)
    })?;
    Ok(json!({"ARN": secret.arn, "Name": secret.name}))
}

//! The actions that create, change and delete secrets.

use anyhow::Result;
use api_service::{Action, Call, Input, refuse, tagging};
use control_api::time::Time;
use jiff::SignedDuration;
use serde_json::{Value, json};

use crate::config::{DESCRIPTION_BYTES_MAX, NAME_BYTES_MAX, SECRETS_MAX};
use crate::secret::{Secret, Version};
use crate::storage;

pub(crate) const ACTIONS: &[Action] = &[
    Action::write(
        "CreateSecret",
        create,
        "Name Description SecretString SecretBinary ClientRequestToken Tags",
    )
    .differs("A value has at most 4 KiB. The metadata store encrypts it if any cluster is encrypted."),
    Action::write(
        "UpdateSecret",
        update,
        "SecretId Description SecretString SecretBinary ClientRequestToken",
    ),
    Action::write(
        "DeleteSecret",
        delete,
        "SecretId RecoveryWindowInDays ForceDeleteWithoutRecovery",
    ),
    Action::write("RestoreSecret", restore, "SecretId"),
    Action::write("TagResource", change_tags, "SecretId Tags"),
    Action::write("UntagResource", change_tags, "SecretId TagKeys"),
    Action::refused(
        "PutResourcePolicy",
        "There is no IAM. Every administrator's key can read every secret.",
    ),
];

fn create(call: &Call<'_>) -> Result<Value> {
    let (name, version) = (call.input.required("Name")?, Version::of(call.input)?);
    if NAME_BYTES_MAX < name.len()
        || !name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"/_+=.@-".contains(&byte))
    {
        refuse!(
            "InvalidParameterException",
            "A secret's name has up to {NAME_BYTES_MAX} letters, digits and characters of /_+=.@-."
        );
    }
    let mut secret = Secret::new(&call.host.account, name)?;
    apply(&mut secret, call.input, version.as_ref())?;
    tagging::change(&mut secret.tags, call.input)?;
    let others = storage::list(call.host)?
        .into_iter()
        .filter(|other| !other.is_managed() && other.name != name);
    if SECRETS_MAX <= others.count() {
        refuse!(
            "LimitExceededException",
            "A directory has at most {SECRETS_MAX} secrets."
        );
    }
    let stored = storage::insert(call.host, &secret)?;
    if stored.erase_at.is_some() {
        refuse!(
            "InvalidRequestException",
            "A secret with this name is already scheduled for deletion."
        );
    }
    if stored.arn != secret.arn && !version.as_ref().is_some_and(|version| stored.has(version)) {
        refuse!(
            "ResourceExistsException",
            "The operation failed because the secret {name} already exists."
        );
    }
    Ok(json!({"ARN": stored.arn, "Name": name, "VersionId": version.map(|version| version.id)}))
}

fn update(call: &Call<'_>) -> Result<Value> {
    let version = Version::of(call.input)?;
    let secret = storage::change(call.host, call.input.required("SecretId")?, &|secret| {
        apply(secret, call.input, version.as_ref())
    })?;
    Ok(json!({"ARN": secret.arn, "Name": secret.name, "VersionId": version.map(|version| version.id)}))
}

fn apply(secret: &mut Secret, input: Input<'_>, version: Option<&Version>) -> Result<()> {
    secret.require_active()?;
    secret.require_unmanaged()?;
    if let Some(description) = input.text("Description") {
        if DESCRIPTION_BYTES_MAX < description.len() {
            refuse!(
                "InvalidParameterException",
                "A description has at most {DESCRIPTION_BYTES_MAX} bytes."
            );
        }
        secret.description = Some(description.to_owned());
    }
    version.map_or(Ok(()), |version| secret.put(version, &[]))
}

fn delete(call: &Call<'_>) -> Result<Value> {
    let secret = storage::get(call.host, call.input.required("SecretId")?)?;
    secret.require_unmanaged()?;
    let days = call.input.integer_within("RecoveryWindowInDays", 7, 30)?;
    let erase_at = match (call.input.flag("ForceDeleteWithoutRecovery"), days) {
        (Some(true), Some(_)) => refuse!(
            "InvalidParameterException",
            "Give either ForceDeleteWithoutRecovery or RecoveryWindowInDays."
        ),
        (Some(true), None) => storage::erase(call.host, &secret).map(|()| Some(Time::now()))?,
        _ => {
            let end = Time(Time::now().0 + SignedDuration::from_hours(24 * days.unwrap_or(30)));
            let scheduled = storage::change(call.host, &secret.arn, &|secret| {
                secret.erase_at.get_or_insert(end);
                Ok(())
            });
            scheduled?.erase_at
        }
    };
    Ok(json!({"ARN": secret.arn, "Name": secret.name, "DeletionDate": erase_at}))
}

fn restore(call: &Call<'_>) -> Result<Value> {
    let secret = storage::change(call.host, call.input.required("SecretId")?, &|secret| {
        secret.erase_at = None;
        Ok(())
    })?;
    Ok(json!({"ARN": secret.arn, "Name": secret.name}))
}

fn change_tags(call: &Call<'_>) -> Result<Value> {
    storage::change(call.host, call.input.required("SecretId")?, &|secret| {
        secret.require_active()?;
        tagging::change(&mut secret.tags, call.input)
    })?;
    Ok(json!({}))
}

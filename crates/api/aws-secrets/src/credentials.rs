//! Secrets as RDS and the Data API use them: a user's name and password.

use anyhow::Result;
use api_service::{Host, refuse};
use cluster_config::setup::random_password;
use serde::{Deserialize, Serialize};

use crate::secret::{Content, MANAGED_PREFIX, Secret, Version};
use crate::storage;

/// A database login. It is not `Debug`.
#[derive(Serialize, Deserialize)]
pub struct Credentials {
    /// The role or the account.
    pub username: String,
    /// Its password.
    pub password: String,
}

/// The login in the current version of a secret.
pub fn credentials(host: &Host, arn: &str) -> Result<Credentials> {
    current(&storage::get(host, arn)?)
}

/// Creates the secret of a cluster's master user with a random password, unless it exists. Returns its ARN.
pub fn create_managed(host: &Host, cluster_resource_id: &str, cluster_arn: &str, username: &str) -> Result<String> {
    let mut secret = Secret::new(
        &host.account,
        &format!("{MANAGED_PREFIX}{}", cluster_resource_id.to_lowercase()),
    )?;
    secret.description = Some(format!(
        "The secret associated with the primary RDS DB cluster: {cluster_arn}"
    ));
    let tags = [
        (crate::owners::CLUSTER_TAG, cluster_arn),
        ("aws:secretsmanager:owningService", "rds"),
    ];
    secret.tags = tags.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    secret.put(&random_version(None, username.to_owned())?, &[])?;
    Ok(storage::insert(host, &secret)?.arn)
}

/// Deletes a master user's secret, if it exists.
pub fn delete_managed(host: &Host, arn: &str) -> Result<()> {
    storage::find(host, arn)?.map_or(Ok(()), |secret| storage::erase(host, &secret))
}

pub(crate) fn current(secret: &Secret) -> Result<Credentials> {
    secret.require_active()?;
    parse(secret.version(None, None)?)
}

pub(crate) fn parse(version: &Version) -> Result<Credentials> {
    // The parser's error is not reported, because it can quote the value.
    if let Content::Text(text) = &version.content
        && let Ok(credentials) = serde_json::from_str(text)
    {
        return Ok(credentials);
    }
    refuse!(
        "InvalidSecretException",
        "The secret must be a JSON object with the strings username and password."
    )
}

pub(crate) fn random_version(id: Option<&str>, username: String) -> Result<Version> {
    let password = random_password()?;
    version_of(id, &Credentials { username, password })
}

pub(crate) fn version_of(id: Option<&str>, login: &Credentials) -> Result<Version> {
    Version::new(id, Content::Text(serde_json::to_string(login)?))
}

//! The records of secrets in the metadata store.

use anyhow::Result;
use api_service::{ApiError, Host};
use cluster_records::api_keys::SECRETS as PREFIX;
use cluster_records::records;
use control_api::time::Time;

use crate::secret::{MANAGED_PREFIX, Secret};

pub(crate) fn list(host: &Host) -> Result<Vec<Secret>> {
    records::list(&host.home.store()?, PREFIX)
}

pub(crate) fn list_managed(host: &Host) -> Result<Vec<Secret>> {
    records::list(&host.home.store()?, &format!("{PREFIX}{MANAGED_PREFIX}"))
}

/// The secret with this name, ARN, or ARN without its suffix.
pub(crate) fn find(host: &Host, id: &str) -> Result<Option<Secret>> {
    let store = host.home.store()?;
    let named =
        |name: &str| anyhow::Ok(records::get::<Secret>(&store, &format!("{PREFIX}{name}"))?.map(|(secret, _)| secret));
    let Some(rest) = host
        .account
        .resource("secretsmanager", id)
        .and_then(|resource| resource.strip_prefix("secret:"))
    else {
        return named(id);
    };
    match named(rest.rsplit_once('-').map_or(rest, |(name, _)| name))? {
        Some(secret) if secret.arn == id => Ok(Some(secret)),
        _ => named(rest),
    }
}

pub(crate) fn get(host: &Host, id: &str) -> Result<Secret> {
    Ok(find(host, id)?.ok_or_else(missing)?)
}

/// Changes an existing secret, and returns it.
pub(crate) fn change(host: &Host, id: &str, change: &dyn Fn(&mut Secret) -> Result<()>) -> Result<Secret> {
    let found = get(host, id)?;
    update(host, &found.name, |record| {
        let secret = record
            .as_mut()
            .filter(|secret| secret.arn == found.arn)
            .ok_or_else(missing)?;
        change(secret)?;
        secret.changed_at = Time::now();
        Ok(secret.clone())
    })
}

/// Stores a secret unless its name is taken, and returns the one that has the name.
pub(crate) fn insert(host: &Host, secret: &Secret) -> Result<Secret> {
    update(host, &secret.name, |record| {
        Ok(record.get_or_insert_with(|| secret.clone()).clone())
    })
}

pub(crate) fn erase(host: &Host, secret: &Secret) -> Result<()> {
    erase_if(host, &secret.name, &|stored| stored.arn == secret.arn)
}

pub(crate) fn erase_expired(host: &Host) -> Result<()> {
    let has_expired = |secret: &Secret| secret.erase_at.is_some_and(|at| at < Time::now());
    let mut expired = list(host)?.into_iter().filter(has_expired);
    expired.try_for_each(|secret| erase_if(host, &secret.name, &has_expired))
}

fn erase_if(host: &Host, name: &str, condition: &dyn Fn(&Secret) -> bool) -> Result<()> {
    update(host, name, |record| Ok(record.take_if(|stored| condition(stored)))).map(drop)
}

fn update<R>(host: &Host, name: &str, change: impl FnMut(&mut Option<Secret>) -> Result<R>) -> Result<R> {
    records::update(&host.home.store()?, &format!("{PREFIX}{name}"), change)
}

fn missing() -> ApiError {
    ApiError::new(
        "ResourceNotFoundException",
        "Secrets Manager can't find the specified secret.",
    )
}

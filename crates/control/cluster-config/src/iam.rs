//! The setting `iam-authentication`. It is stored beside the access keys, so a change applies to the next login on every host.

use anyhow::Result;
use metadata_store::Store;
use serde::Deserialize;

use crate::records;

/// The prefix of these records and of the access keys.
pub const WATCHED_PREFIX: &str = "access/";

/// The part of the RDS API's record that shows who has created a cluster.
#[derive(Deserialize)]
struct ApiRecord {
    /// The API derives it from the cluster's ID, unless it has created the cluster itself.
    resource_id: String,
    /// It is unknown at the beginning of a creation, and after a failed one.
    cluster_id: Option<String>,
}

/// Whether a cluster accepts tokens. The default is on, except for a cluster that the API has created, also in an earlier release.
pub fn is_enabled(store: &dyn Store, name: &str, id: &str) -> Result<bool> {
    if let Some((is_enabled, _)) = records::get(store, &record_of(id))? {
        return Ok(is_enabled);
    }
    let record = records::get::<ApiRecord>(store, &format!("api/rds/clusters/{name}"))?;
    Ok(record.is_none_or(|(record, _)| {
        record.resource_id.ends_with(&id.to_uppercase()) || record.cluster_id.is_some_and(|other| other != id)
    }))
}

/// Changes the setting of the cluster with this ID.
pub fn set_enabled(store: &dyn Store, id: &str, is_enabled: bool) -> Result<()> {
    records::update(store, &record_of(id), |record| {
        *record = Some(is_enabled);
        Ok(())
    })
}

/// Deletes the setting of a cluster that was removed.
pub(crate) fn forget(store: &dyn Store, id: &str) -> Result<()> {
    records::delete(store, &[record_of(id)])
}

fn record_of(id: &str) -> String {
    format!("{WATCHED_PREFIX}iam-authentication/{id}")
}

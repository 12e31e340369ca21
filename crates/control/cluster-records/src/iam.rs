//! The setting `iam-authentication`. It is stored beside the access keys, so a change applies to the next login on every host.

use std::collections::BTreeMap;

use anyhow::Result;
use metadata_store::Store;
use serde::Deserialize;

use crate::records;

/// The prefix of these records and of the access keys.
pub const WATCHED_PREFIX: &str = "access/";

/// The part of the RDS API's record that shows who has created a cluster.
#[derive(Deserialize)]
struct ApiRecord {
    resource_id: String,
    /// It is unknown at the beginning of a creation, and after a failed one.
    cluster_id: Option<String>,
}

/// The settings that have been changed, by the keys of their records.
pub struct Settings(BTreeMap<String, bool>);

impl Settings {
    /// Reads those of all clusters at once.
    pub fn read(store: &dyn Store) -> Result<Settings> {
        let mut settings = BTreeMap::new();
        for entry in records::read(store, &record_of(""))? {
            settings.insert(entry.key.clone(), records::parse::<bool>(&entry)?);
        }
        Ok(Settings(settings))
    }

    /// Whether a cluster accepts tokens. The default is on, except for a cluster that the API has created, also in an earlier release.
    /// The API derives the resource ID of every other cluster from that cluster's ID.
    pub fn is_enabled(&self, id: &str, resource_id: Option<&str>) -> bool {
        let default = resource_id.is_none_or(|resource_id| resource_id.ends_with(&id.to_uppercase()));
        self.0.get(&record_of(id)).copied().unwrap_or(default)
    }
}

/// Reads the setting of one cluster.
pub fn is_enabled(store: &dyn Store, name: &str, id: &str) -> Result<bool> {
    let record = records::get::<ApiRecord>(store, &format!("{}{name}", crate::api_keys::CLUSTERS))?;
    let own = record.filter(|(record, _)| record.cluster_id.as_deref().is_none_or(|known| known == id));
    let resource_id = own.map(|(record, _)| record.resource_id);
    Ok(Settings::read(store)?.is_enabled(id, resource_id.as_deref()))
}

/// Changes the setting of the cluster with this ID.
pub fn set_enabled(store: &dyn Store, id: &str, is_enabled: bool) -> Result<()> {
    records::update(store, &record_of(id), |record| {
        *record = Some(is_enabled);
        Ok(())
    })
}

/// Deletes the setting of a cluster that was removed.
pub fn forget(store: &dyn Store, id: &str) -> Result<()> {
    records::delete(store, &[record_of(id)])
}

/// The key of the setting of the cluster with this ID.
pub fn record_of(id: &str) -> String {
    format!("{WATCHED_PREFIX}iam-authentication/{id}")
}

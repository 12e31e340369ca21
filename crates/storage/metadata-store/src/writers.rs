//! The names of all clusters' writers, for callers that read the store directly.

use std::collections::BTreeMap;

use crate::error::StoreError;
use crate::keys;
use crate::kv::Entry;
use crate::records::ClusterRecord;
use crate::update::decode;

/// The prefix whose entries [`names`] takes.
pub const PREFIX: &str = keys::CLUSTERS;

/// The name of each cluster's writer, by the cluster's key.
pub fn names(entries: &[Entry]) -> Result<BTreeMap<String, String>, StoreError> {
    let mut names = BTreeMap::new();
    for entry in entries {
        let cluster = entry.key.split('/').nth(1).unwrap_or_default();
        if entry.key == keys::cluster_state(cluster) {
            let record: ClusterRecord = decode(&entry.key, &entry.value)?;
            names.extend(record.writer.map(|writer| (cluster.to_owned(), writer.name)));
        }
    }
    Ok(names)
}

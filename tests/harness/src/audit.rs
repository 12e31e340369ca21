//! Reads the audit log through `borealis audit`.

use anyhow::Result;
use serde_json::Value;

use crate::{Cluster, SOON};

/// The command that lists all entries.
pub const LIST: [&str; 4] = ["audit", "--json", "--limit", "10000"];

/// The entries of a listing that have all fields of `pattern`.
pub fn matching(listing: &str, pattern: &Value) -> Result<Vec<Value>> {
    let mut entries: Vec<Value> = serde_json::from_value(serde_json::from_str::<Value>(listing)?["entries"].take())?;
    entries.retain(|entry| {
        pattern
            .as_object()
            .into_iter()
            .flatten()
            .all(|(name, value)| entry[name] == *value)
    });
    Ok(entries)
}

impl Cluster {
    /// Waits for an entry that has all fields of `pattern`, and returns all such entries.
    pub fn audited(&self, pattern: Value) -> Result<Vec<Value>> {
        let mut found = Vec::new();
        self.wait_for(&format!("the audit entry {pattern}"), SOON, |cluster| {
            found = matching(&cluster.borealis(&LIST)?, &pattern)?;
            Ok(!found.is_empty())
        })?;
        Ok(found)
    }
}

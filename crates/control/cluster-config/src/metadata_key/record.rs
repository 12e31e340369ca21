//! The records of the metadata key, and the decision to replace it.

use std::collections::BTreeMap;

use daemon_clients::keys::{KeySource, KeyVersion};
use encryption::KeyId;
use key_service::KeyEnvelope;
use serde::{Deserialize, Serialize};

pub(super) const RECORD: &str = "keys/metadata/envelopes";

/// The keys of the encrypted clusters, by their owners.
pub(super) type Clusters = BTreeMap<String, KeyVersion>;

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Record {
    /// The active key of all envelopes.
    pub(super) key: KeyId,
    pub(super) envelopes: Vec<(KeySource, KeyEnvelope)>,
    /// The active data key of each cluster whose master key has an envelope. It is empty while the secrets are being decrypted.
    pub(super) clusters: BTreeMap<String, KeyId>,
    /// Present once all secrets have the active key.
    pub(super) rewritten: Option<Rewritten>,
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(super) struct Rewritten {
    /// The store's revision at that time. Earlier values remain in a host's files until it has purged them.
    pub(super) revision: u64,
    /// The size of the secrets.
    pub(super) bytes: u64,
}

/// How far one host is.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct HostReport {
    /// Its files have no value that was overwritten up to this revision.
    pub(super) purged: Option<u64>,
    pub(super) waiting_for: Option<String>,
}

impl Record {
    pub(super) fn has_envelope(&self, source: &KeySource) -> bool {
        self.envelopes.iter().any(|(own, _)| own == source)
    }

    pub(super) fn is_decrypting(&self) -> bool {
        self.clusters.is_empty()
    }

    /// The key is replaced with every rotation of a cluster's key, and as soon as a master key that opens it is no longer in use.
    pub(super) fn needs_new_key(&self, clusters: &Clusters) -> bool {
        let is_in_use = |source: &KeySource| clusters.values().any(|cluster| cluster.source() == *source);
        let has_rotated = |(owner, key): (&String, &KeyId)| clusters.get(owner).is_some_and(|now| now.active() != *key);
        self.is_decrypting()
            || self.clusters.iter().any(has_rotated)
            || !self.envelopes.iter().all(|(source, _)| is_in_use(source))
    }
}

impl HostReport {
    pub(super) fn key(host: &str) -> String {
        format!("keys/metadata/hosts/{host}")
    }
}

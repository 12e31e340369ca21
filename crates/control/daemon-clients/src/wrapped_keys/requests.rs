//! What one host asks another about keys.

use control_api::Error;
use serde::{Deserialize, Serialize};

use super::record::KeyVersion;

/// A request that any host may send to the agent's ordinary socket. No request or reply contains an unwrapped data key.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum HostRequest {
    /// Unwraps a version and keeps its keys, so that using them no longer depends on the key service: `()`.
    Verify {
        cluster: Option<String>,
        version: Box<KeyVersion>,
    },
    /// Creates the key file, and waits until no storage node assumes that an unknown volume is unencrypted: `()`.
    Activate,
    /// Merges the key file and the metadata store: `()`.
    Synchronize,
    /// Describes the keys of one cluster: [`HostReport`].
    Report { owner: String },
    /// Reads the host's copy of a generated master key: `GeneratedKey`.
    ReadGenerated { id: String },
    /// Says that an operator has saved that key elsewhere: `()`.
    MarkExported { id: String },
}

/// The state of a cluster's keys on one host.
#[derive(Serialize, Deserialize)]
pub struct HostReport {
    /// Why the host lacks them.
    pub waiting: Option<Error>,
    /// Why its last use of the master key has failed.
    pub failure: Option<Error>,
}

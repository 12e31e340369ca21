//! The agent's key socket, which no gateway forwards. A connection carries one line of JSON in each direction.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use cluster_records::layout::Layout;
use encryption::KeyId;
use key_service::{Environment, KeyAccess, KeyEnvelope};
use serde::{Deserialize, Serialize};

use super::view::{HeldKeys, Scope};
use crate::wrapped_keys::record::KeyRecord;
pub use crate::wrapped_keys::requests::{HostReport, HostRequest};
use crate::wrapped_keys::source::KeySource;

/// After this time the agent answers [`KeyRequest::Follow`] even if nothing has changed.
pub const FOLLOW_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest request or reply.
pub const MESSAGE_BYTES_MAX: u64 = 64 << 20;

/// A request of a process on the same host. The reply is a `Result` of the type that the variant names.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum KeyRequest {
    /// Waits until the agent's view is another than the one that the caller has `applied`: `(ViewId, View)`. The caller passes its
    /// keys, so that a restarted agent regains them without the key service.
    Follow {
        scope: Scope,
        pid: u32,
        applied: Option<ViewId>,
        keys: HeldKeys,
    },
    /// Wraps data keys: [`KeyEnvelope`].
    Wrap {
        cluster: Option<String>,
        source: KeySource,
        active: KeyId,
        keys: HeldKeys,
    },
    /// Unwraps an envelope: [`HeldKeys`].
    Unwrap { envelope: KeyEnvelope, access: KeyAccess },
    /// Passes the credentials of a command's environment, which the agent keeps in memory: `()`.
    Credentials { environment: Environment },
    /// Merges records into the key file, which works without the metadata store: `()`.
    Merge { records: BTreeMap<String, KeyRecord> },
}

/// Identifies one state of one agent.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ViewId {
    /// It is random for each start of the agent.
    pub agent: String,
    /// It rises with each change.
    pub generation: u64,
}

/// The socket's path.
pub fn socket(layout: &Layout) -> PathBuf {
    layout.home().directory().join("run/keys.sock")
}

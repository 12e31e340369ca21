//! The requests that exist because of several hosts, and what routing needs to know about the others.

use encryption::KeyId;
use serde::{Deserialize, Serialize};

use super::ControlRequest;
use crate::incarnation::Incarnation;
use crate::secrets::key_cache::MetadataKey;

/// A request that the receiving control process never forwards.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HostRequest {
    /// Another control process polls this one.
    Report,
    /// A request that another host could not serve.
    Forwarded {
        /// No earlier store may answer.
        incarnation: Incarnation,
        /// The request.
        request: Box<ControlRequest>,
    },
    /// [`crate::Connection::status`].
    Status,
    /// [`crate::Connection::export`].
    Export,
    /// [`crate::Connection::install`].
    Install {
        /// The new store's incarnation.
        incarnation: Incarnation,
        /// Its keys and values.
        entries: Vec<(String, String)>,
    },
    /// [`crate::Connection::provide_keys`].
    ProvideKeys(Result<Vec<MetadataKey>, String>),
    /// [`crate::Connection::key`].
    Key(KeyId),
    /// Another control process lacks this key.
    LocalKey(KeyId),
    /// [`crate::Connection::purge`].
    Purge(u64),
}

impl ControlRequest {
    /// The request without those that wrap it.
    pub(crate) fn innermost(&self) -> &ControlRequest {
        match self {
            Self::Of { request, .. } | Self::Recent(request) => request.innermost(),
            request => request,
        }
    }

    pub(crate) fn is_read_only(&self) -> bool {
        matches!(
            self.innermost(),
            Self::Read
                | Self::Summary
                | Self::Writer
                | Self::Storage
                | Self::EncryptionProgress
                | Self::Histories
                | Self::UnfinishedFork
                | Self::Discarded
                | Self::ReadPrefix { .. }
                | Self::Wait { .. }
        )
    }

    /// The request as it is sent.
    pub(crate) fn with_consistency(self, is_recent: bool) -> ControlRequest {
        if is_recent { Self::Recent(Box::new(self)) } else { self }
    }
}

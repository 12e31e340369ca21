//! The keys with which one server of an encrypted cluster writes its local files.

use compute::local_encryption::LocalEncryption;
use encryption::KeyId;
use pg_local_files::LocalKeys;

use crate::unlogged_key::UnloggedKey;

/// See the module.
#[derive(Clone)]
pub(crate) struct ServerKeys {
    /// What the server gets.
    pub(crate) local: LocalKeys,
    unlogged_source: Option<KeyId>,
}

impl ServerKeys {
    /// `None` if the cluster is not encrypted.
    pub(crate) fn generate(encryption: &LocalEncryption) -> Option<ServerKeys> {
        let unlogged = UnloggedKey::latest(encryption)?;
        Some(ServerKeys {
            local: LocalKeys {
                disposable: encryption.disposable_key()?,
                unlogged: unlogged.key,
            },
            unlogged_source: unlogged.source,
        })
    }

    pub(crate) fn unlogged(&self) -> UnloggedKey {
        UnloggedKey {
            key: self.local.unlogged.clone(),
            source: self.unlogged_source,
        }
    }
}

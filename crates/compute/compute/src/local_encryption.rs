//! Whether the local files of an instance's server are encrypted.

use std::fmt;
use std::io;
use std::sync::Arc;

use encryption::KeySet;
use file_cipher::FileKey;
use units::injected_bugs::is_injected;

/// A cluster's data keys.
pub trait DataKeys: fmt::Debug + Send + Sync {
    /// Whether the cluster has any. The answer needs neither the agent nor a key service.
    fn exist(&self) -> io::Result<bool>;

    /// The keys, or why this host lacks them.
    fn get(&self) -> io::Result<KeySet>;
}

/// Decides once for each instance process, because a running server cannot begin to encrypt its files.
#[derive(Clone, Debug, Default)]
pub struct LocalEncryption(Option<Arc<dyn DataKeys>>);

impl LocalEncryption {
    /// It is on if the cluster has these keys now.
    pub fn of(keys: impl DataKeys + 'static) -> io::Result<LocalEncryption> {
        Ok(LocalEncryption(keys.exist()?.then(|| Arc::new(keys) as _)))
    }

    /// Whether the servers of this process encrypt their files.
    pub fn is_on(&self) -> bool {
        self.0.is_some()
    }

    /// A key for the files of one server, which exists only in memory.
    pub fn disposable_key(&self) -> Option<FileKey> {
        (self.is_on() && !is_injected("unencrypted-local-files")).then(FileKey::generate)
    }

    /// The keys from which those of files that outlive a server are derived.
    pub fn data_keys(&self) -> io::Result<KeySet> {
        let keys = self.0.as_ref();
        keys.ok_or_else(|| io::Error::other("the cluster is not encrypted"))?
            .get()
    }
}

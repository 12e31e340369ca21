//! The key of an encrypted cluster's unlogged relations, which are the only local files with rows that outlive a server.
//!
//! It is derived from a data key, so the server can read nothing else with it.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use compute::local_encryption::LocalEncryption;
use encryption::{DataKey, KeyId};
use file_cipher::FileKey;
use pg_local_files::LocalFile;

const CHUNK_BYTES: usize = 1 << 20;

/// See the module.
#[derive(Clone, Debug)]
pub(crate) struct UnloggedKey {
    pub(crate) key: FileKey,
    /// The data key that it is derived from. It is `None` for a random key.
    pub(crate) source: Option<KeyId>,
}

impl UnloggedKey {
    fn derived_from(source: &DataKey) -> UnloggedKey {
        let secret = ["unlogged data", "unlogged tweak"].map(|label| source.derive(label));
        UnloggedKey {
            key: FileKey::from_secret(secret.as_flattened().try_into().expect("it consists of two keys")),
            source: Some(source.id()),
        }
    }

    /// The key for a new server, if the cluster is encrypted. A host that lacks the data keys can still take over, with a random one.
    pub(crate) fn latest(encryption: &LocalEncryption) -> Option<UnloggedKey> {
        let random = encryption.disposable_key()?;
        Some(match encryption.data_keys() {
            Ok(keys) => UnloggedKey::derived_from(&keys.active),
            Err(error) => {
                tracing::info!(%error, "unlogged.key: a random key is used until the shutdown");
                UnloggedKey {
                    key: random,
                    source: None,
                }
            }
        })
    }

    /// The key that is derived from this data key.
    pub(crate) fn of(encryption: &LocalEncryption, source: KeyId) -> io::Result<UnloggedKey> {
        let missing = |why: &dyn std::fmt::Display| {
            io::Error::other(format!("the unlogged tables need the data key {source}: {why}"))
        };
        let keys = encryption.data_keys().map_err(|error| missing(&error))?;
        Ok(UnloggedKey::derived_from(
            keys.get(source)
                .ok_or_else(|| missing(&"the cluster does not have it"))?,
        ))
    }
}

/// Copies the file `name` of a relation between two data directories, which may be the same, and changes its key. A directory without
/// a key is unencrypted.
pub(crate) fn copy(
    name: &str,
    from: (&Path, Option<&UnloggedKey>),
    to: (&Path, Option<&UnloggedKey>),
) -> io::Result<()> {
    let source = File::open(from.0.join(name))?;
    let target = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(to.0.join(name))?;
    let encrypted = |key: Option<&UnloggedKey>, file| Some(LocalFile::at(name)?.with_key(&key?.key, file));
    let (length, mut chunk) = (source.metadata()?.len(), vec![0; CHUNK_BYTES]);
    for offset in (0..length).step_by(CHUNK_BYTES) {
        let chunk = &mut chunk[..CHUNK_BYTES.min((length - offset) as usize)];
        match encrypted(from.1, &source) {
            Some(source) if source.pread(chunk, offset)? < chunk.len() => {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            Some(_) => {}
            None => source.read_exact_at(chunk, offset)?,
        }
        match encrypted(to.1, &target) {
            Some(target) => target.pwrite_all(chunk, offset)?,
            None => target.write_all_at(chunk, offset)?,
        }
    }
    target.set_len(length)
}

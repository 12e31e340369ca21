//! Finds the master key of an encrypted backup, and unwraps its data keys.
//!
//! Invariant: a repository only names its master key. The server and the credentials come from the caller or from this directory.

use anyhow::{Context as _, Result};
use archive::{Catalog, Keys, WrappedKeys};
use backup_service::envelopes;
use cluster_records::layout::Layout;
use control_api::encryption::MasterKeyOptions;
use control_api::{Error, ErrorCode, error, require};
use daemon_clients::keys::{self, KeyFile, KeySource};
use encryption::{DataKey, KeySet};
use key_service::{KeyAccess, KeyEnvelope, MasterKey};
use serde::{Deserialize, Serialize};

const HINT: &str = "name its master key with --backup-key; nothing can be read without it";

/// The master keys that a restore or a copy was given. It contains no secret.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct GivenKeys {
    /// That of the backup.
    pub(crate) backup: Option<KeySource>,
    /// That of the new cluster or the copy.
    pub(crate) target: Option<KeySource>,
}

/// The data keys of a backup. An unencrypted one has none.
#[derive(Default)]
pub(crate) struct Unwrapped {
    pub(crate) keys: Vec<DataKey>,
    /// The master key that has opened the first envelope.
    pub(crate) source: Option<KeySource>,
}

impl GivenKeys {
    pub(crate) fn parse(
        home: &Layout,
        backup: Option<&MasterKeyOptions>,
        target: Option<&MasterKeyOptions>,
    ) -> Result<GivenKeys> {
        let [backup, target] = [backup, target].map(|options| options.map(|options| KeySource::parse(home, options)));
        Ok(GivenKeys {
            backup: backup.transpose()?,
            target: target.transpose()?,
        })
    }

    /// Opens the envelopes. Those of a share link come from a stranger, who must not choose the key that protects the new cluster.
    pub(crate) fn unwrap(&self, home: &Layout, wrapped: &[WrappedKeys], is_shared: bool) -> Result<Unwrapped> {
        require!(self.backup.is_none() || !wrapped.is_empty(), InvalidArgument, "the backup is not encrypted";
            "check the URL, or omit --backup-key");
        let mut unwrapped = Unwrapped::default();
        for envelope in wrapped.iter().map(envelopes::decode) {
            let envelope = envelope?;
            let sources = match &self.backup {
                Some(given) if unwrapped.source.is_none() => vec![given.clone()],
                _ => candidates(envelope.master_key(), self.with_configured(home)?, is_shared),
            };
            let (keys, source) = open_with_any(home, &envelope, sources)?;
            unwrapped.keys.retain(|key| keys.get(key.id()).is_none());
            unwrapped.keys.extend(keys.keys().cloned());
            unwrapped.source.get_or_insert(source);
        }
        Ok(unwrapped)
    }

    /// These keys, those of the directory's clusters, and its default.
    fn with_configured(&self, home: &Layout) -> Result<Vec<KeySource>> {
        let mut sources = Vec::from_iter(self.backup.iter().chain(&self.target).cloned());
        if home.cluster_file().try_exists()? {
            sources.extend(
                KeyFile::load(home)?
                    .iter()
                    .flat_map(KeyFile::versions)
                    .map(|version| version.source()),
            );
        }
        if has_agent(home) {
            sources.extend(keys::store::default_key(&home.store()?)?);
        }
        Ok(sources)
    }
}

/// The places where the master key of this name may be, the most likely one first.
fn candidates(named: &MasterKey, mut known: Vec<KeySource>, is_shared: bool) -> Vec<KeySource> {
    // A generated key is exported to a file.
    let kind = |key: &MasterKey| (!key.is_file()).then(|| std::mem::discriminant(key));
    known.retain(|source| kind(&source.master) == kind(named));
    known.sort_by_key(|source| source.master != *named);
    // Another key of a service is reached like the known ones, or else as the environment says.
    let access = known.first().map(|source| source.access.clone()).unwrap_or_default();
    let mut sources = Vec::from_iter((!is_shared).then(|| KeySource {
        master: named.clone(),
        access,
    }));
    for source in known {
        if !sources.contains(&source) {
            sources.push(source);
        }
    }
    sources
}

fn open_with_any(home: &Layout, envelope: &KeyEnvelope, sources: Vec<KeySource>) -> Result<(KeySet, KeySource)> {
    let mut failures: Vec<Error> = Vec::new();
    for source in sources {
        let completed = match source.access == KeyAccess::default() {
            true => {
                let proxy = (!source.master.is_file()).then(|| key_service::ENVIRONMENT_PROXY.to_owned());
                KeySource::parse(
                    home,
                    &MasterKeyOptions {
                        proxy,
                        ..source.options()
                    },
                )
            }
            false => Ok(source),
        };
        match completed.and_then(|source| Ok((open(home, envelope, &source)?, source))) {
            Ok(opened) => return Ok(opened),
            Err(error) => failures.push(error.into()),
        }
    }
    let code = failures
        .first()
        .map_or(ErrorCode::InvalidArgument, |failure| failure.code);
    let reasons = String::from_iter(failures.iter().map(|failure| format!("; {}", failure.message)));
    let message = format!(
        "the backup is encrypted under the master key {}{reasons}",
        envelope.master_key()
    );
    Err(Error::new(code, message).with_hint(HINT).into())
}

/// The agent has the credentials of the directory's key services. A new or stopped directory uses those of the caller.
fn has_agent(home: &Layout) -> bool {
    supervision::Process::from_file(&home.pid_file("agent"), home.directory()).is_some()
}

fn open(home: &Layout, envelope: &KeyEnvelope, source: &KeySource) -> Result<KeySet> {
    let envelope = envelope.with_master_key(source.master.clone());
    match has_agent(home) {
        true => keys::open(home, &envelope, &source.access),
        false => keys::unwrap_here(home, None, &envelope, &source.access),
    }
}

/// The keys for a re-encrypted copy: those of an earlier attempt or copy under this master key, or new ones, but none of the source.
pub(crate) fn for_copy(
    home: &Layout,
    target: &KeySource,
    destination: &Catalog,
    of_source: &[DataKey],
) -> Result<Keys> {
    for envelope in destination.manifest.envelopes.iter().map(envelopes::decode) {
        let envelope = envelope?;
        let is_separate =
            envelope.older_keys().is_empty() && of_source.iter().all(|key| key.id() != envelope.active_key());
        if is_separate && *envelope.master_key() == target.master {
            let keys = open(home, &envelope, target).context(error!(InvalidArgument,
                "open the keys of an earlier copy in the destination"; "use the same master key, or an empty destination"))?;
            return Ok(envelopes::writer_keys(&keys, &envelope));
        }
    }
    let keys = KeySet::generate([]);
    let envelope = match has_agent(home) {
        true => keys::wrap(home, None, target, &keys)?.envelope,
        false => target.wrap_here(home, None, &keys)?,
    };
    Ok(envelopes::writer_keys(&keys, &envelope))
}

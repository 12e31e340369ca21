//! Encrypts the values that may contain secrets. Clients do that, so the file, etcd and the snapshots only ever get ciphertexts.
//!
//! Invariants:
//! - A commit that writes such a value is conditional on the header, which names the metadata key. Once the header has changed, no
//!   value is written with an earlier key or without one.
//! - Re-encryption does not change the revision that clients see, so it never makes their commits fail.

pub(crate) mod key_cache;
mod value;

use encryption::{DataKey, KeyId, KeySet};

use crate::error::StoreError;
use crate::header::Header;
use crate::keys;
use crate::kv::{Entry, Outcome, Snapshot, Store, Transaction};
use value::StoredValue;

/// The keys whose values stay unencrypted, with everything below them. `*` matches one segment. Starting, supervising and failing
/// over a cluster needs no others.
const UNENCRYPTED: [&str; 21] = [
    "api-coordinator",
    "audit",
    "clusters",
    "counters",
    "descriptors",
    "desired/*/backup",
    "desired/*/cluster",
    "discarded",
    "events",
    "header",
    "hosts/admissions",
    "hosts/members",
    "hosts/removed-clusters",
    "imported",
    "keys",
    "nodes",
    "regions/clusters",
    "regions/own",
    "regions/peers",
    "settings/*/index",
    "unreferenced",
];

/// How often a commit is sent while the metadata key or the stored form of its conditions keeps changing.
const ATTEMPTS_MAX: usize = 8;
/// The entries that one commit re-encrypts.
const BATCH_ENTRIES_MAX: usize = 64;
/// Their size, unless there is only one.
const BATCH_BYTES_MAX: usize = 256 << 10;

/// A client's view of a store whose secrets may be encrypted.
pub(crate) struct Plaintext<'a> {
    pub(crate) stored: &'a dyn Store,
    pub(crate) find_key: &'a dyn Fn(KeyId) -> Result<DataKey, StoreError>,
}

/// The secrets of a store at one revision, in their stored form.
pub struct Inventory {
    /// The store's revision.
    pub revision: u64,
    header: Header,
    entries: Vec<Entry>,
}

/// Adds the change of the metadata key to a transaction. With `None`, secrets are no longer encrypted.
pub fn set_key(stored: &dyn Store, key: Option<KeyId>, transaction: &mut Transaction) -> Result<(), StoreError> {
    let header = Header::read(stored)?;
    transaction.expect.push(header.condition());
    transaction
        .put
        .push((keys::HEADER.to_owned(), header.encode_with_key(key)));
    Ok(())
}

impl Plaintext<'_> {
    pub(crate) fn read(&self, prefix: &str) -> Result<Snapshot, StoreError> {
        let mut snapshot = self.stored.read(prefix)?;
        for entry in snapshot.entries.iter_mut().filter(|entry| is_secret(&entry.key)) {
            let stored = StoredValue::parse(entry)?;
            (entry.revision, entry.value) = (stored.revision, stored.decrypt(self.find_key)?);
        }
        Ok(snapshot)
    }

    /// The first attempt expects no header, so a store that was never encrypted needs no additional request.
    pub(crate) fn commit(&self, transaction: &Transaction) -> Result<Outcome, StoreError> {
        let mut attempt = self.translate(transaction, &Header::default())?;
        for _ in 0..ATTEMPTS_MAX {
            let outcome = self.stored.commit(&attempt)?;
            let may_be_outdated = attempt
                .expect
                .iter()
                .any(|(key, _)| key == keys::HEADER || is_secret(key));
            if outcome != Outcome::Refused || !may_be_outdated {
                return Ok(outcome);
            }
            let next = self.translate(transaction, &Header::read(self.stored)?)?;
            if next.expect == attempt.expect {
                return Ok(Outcome::Refused);
            }
            attempt = next;
        }
        Err(StoreError::Contended)
    }

    fn translate(&self, transaction: &Transaction, header: &Header) -> Result<Transaction, StoreError> {
        let mut translated = transaction.clone();
        for (key, expected) in &mut translated.expect {
            if header.has_encryption()
                && is_secret(key)
                && let Some(entry) = self.stored.read(key)?.get(key)
                && StoredValue::parse(entry)?.revision == *expected
            {
                *expected = entry.revision;
            }
        }
        let mut secrets = translated.put.iter_mut().filter(|(key, _)| is_secret(key)).peekable();
        if secrets.peek().is_some() {
            translated.expect.push(header.condition());
            if let Some(metadata_key) = header.metadata_key.map(self.find_key).transpose()? {
                secrets.for_each(|(key, text)| *text = value::encode(key, text, None, Some(&metadata_key)));
            }
        }
        Ok(translated)
    }
}

impl Inventory {
    /// Reads the whole store, which must not decrypt its values.
    pub fn read(stored: &dyn Store) -> Result<Inventory, StoreError> {
        let snapshot = stored.read("")?;
        Ok(Inventory {
            revision: snapshot.revision,
            header: Header::of(&snapshot)?,
            entries: snapshot
                .entries
                .into_iter()
                .filter(|entry| is_secret(&entry.key))
                .collect(),
        })
    }

    /// The stored size of all secrets.
    pub fn total_bytes(&self) -> u64 {
        self.entries.iter().map(size).sum::<usize>() as u64
    }

    /// The stored size of those that do not have the current metadata key.
    pub fn pending_bytes(&self) -> u64 {
        self.pending().map(size).sum::<usize>() as u64
    }

    /// The entries that are encrypted with any key, or damaged.
    pub fn encrypted(&self) -> impl Iterator<Item = &Entry> {
        self.without_key(None)
    }

    /// Rewrites the pending secrets. It skips a batch that has changed meanwhile, so only the next inventory shows what remains.
    pub fn reencrypt(&self, stored: &dyn Store, keys: &KeySet) -> Result<(), StoreError> {
        let find_key = |id| {
            let missing = || StoreError::MissingKey(format!("its envelope lacks the key {id}"));
            keys.get(id).cloned().ok_or_else(missing)
        };
        let (metadata_key, mut pending) = (
            self.header.metadata_key.map(find_key).transpose()?,
            self.pending().peekable(),
        );
        while pending.peek().is_some() {
            let (mut batch, mut bytes) = (Transaction::default(), 0);
            batch.expect.push(self.header.condition());
            while batch.put.len() < BATCH_ENTRIES_MAX
                && let Some(entry) = pending.next_if(|entry| bytes == 0 || bytes + size(entry) <= BATCH_BYTES_MAX)
            {
                let old = StoredValue::parse(entry)?;
                let new = value::encode(
                    &entry.key,
                    &old.decrypt(&find_key)?,
                    Some(old.revision),
                    metadata_key.as_ref(),
                );
                batch.expect.push((entry.key.clone(), entry.revision));
                batch.put.push((entry.key.clone(), new));
                bytes += size(entry);
            }
            let too_large = |_| StoreError::entry(&batch.put[0].0, "it is too large to be encrypted");
            batch.validate().map_err(too_large)?;
            stored.commit(&batch)?;
        }
        Ok(())
    }

    fn pending(&self) -> impl Iterator<Item = &Entry> {
        self.without_key(self.header.metadata_key)
    }

    fn without_key(&self, id: Option<KeyId>) -> impl Iterator<Item = &Entry> {
        self.entries
            .iter()
            .filter(move |entry| !StoredValue::parse(entry).is_ok_and(|value| value.metadata_key() == id))
    }
}

fn is_secret(key: &str) -> bool {
    !UNENCRYPTED.iter().any(|pattern| {
        let mut segments = key.split('/');
        pattern.split('/').all(|wanted| {
            segments
                .next()
                .is_some_and(|segment| wanted == "*" || wanted == segment)
        })
    })
}

fn size(entry: &Entry) -> usize {
    entry.key.len() + entry.value.len()
}

//! The access keys of the API, and the tokens that sign a browser in to the console.
//!
//! Invariants:
//! - Nothing is cached here, so a revocation applies to the next request on every host.
//! - Limited keys have a record of their own. A release that knows no limits does not read it, and so refuses those keys.
//! - A sign-in token works once, and the store holds only its hash.

use std::time::Duration;

use anyhow::Result;
use control_api::access::KeyLimits;
use control_api::time::Time;
use metadata_store::{Entry, Store, Transaction};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::identity::random_hex;
use crate::layout::Layout;
use crate::records;

/// The access keys of one directory.
pub const KEYS_MAX: usize = 100;
/// How long a sign-in link works.
pub const SIGN_IN_LIFETIME: Duration = Duration::from_secs(600);

const KEYS: &str = "access/keys";
/// It begins with [`KEYS`], so that one read returns both records.
const LIMITED_KEYS: &str = "access/keys/limited";
const SIGN_INS: &str = "access/sign-ins/";

/// An access key. It is not `Debug`, because it holds its secret.
#[derive(Clone, Serialize, Deserialize)]
pub struct AccessKey {
    /// The ID that signatures carry.
    pub id: String,
    /// Its name.
    pub name: String,
    /// A signature can be verified only with the secret itself, so a hash would not do.
    pub secret: String,
    /// It may only read descriptions and metrics.
    pub is_read_only: bool,
    /// What it is limited to.
    #[serde(default, skip_serializing_if = "KeyLimits::is_unlimited")]
    pub limits: KeyLimits,
    /// When it was added.
    pub created_at: Time,
}

#[derive(Serialize, Deserialize)]
struct SignIn {
    key_id: String,
    expires_at: Time,
}

impl AccessKey {
    /// A key with a random ID and secret, which have the lengths of AWS's.
    pub fn generate(name: &str, is_read_only: bool, limits: KeyLimits) -> Result<AccessKey> {
        Ok(AccessKey {
            id: format!("{}{}", key_service::API_KEY_PREFIX, random_hex(8)?.to_uppercase()),
            name: name.to_owned(),
            secret: random_hex(20)?,
            is_read_only,
            limits,
            created_at: Time::now(),
        })
    }

    /// Refuses a limited key, because the console's pages and operations span the directory.
    pub fn require_console_access(&self) -> Result<()> {
        control_api::require!(self.limits.is_unlimited(), PermissionDenied, "the key {} has limits, so it cannot use the console", self.name;
            "use an administrator's or a read-only key without limits");
        Ok(())
    }

    /// Hashes are compared, so that the time of the comparison reveals nothing about the secret.
    pub fn has_secret(&self, secret: &str) -> bool {
        Sha256::digest(secret) == Sha256::digest(&self.secret)
    }
}

/// All keys, oldest first.
pub fn list(home: &Layout) -> Result<Vec<AccessKey>> {
    read(&home.store()?)
}

/// The same from a given store.
pub fn read(store: &dyn Store) -> Result<Vec<AccessKey>> {
    decode(&records::read(store, KEYS)?)
}

/// The key with this ID.
pub fn find(home: &Layout, id: &str) -> Result<Option<AccessKey>> {
    Ok(list(home)?.into_iter().find(|key| key.id == id))
}

/// Changes the list of keys. `change` is repeated if another process has changed the list meanwhile.
pub fn update<T>(home: &Layout, change: impl Fn(&mut Vec<AccessKey>) -> Result<T>) -> Result<T> {
    update_in(&home.store()?, change)
}

/// Returns a new sign-in token for a key and the time of its expiry, and deletes the tokens that have expired.
pub fn create_sign_in(home: &Layout, key: &AccessKey) -> Result<(String, Time)> {
    let (store, now) = (home.store()?, Time::now());
    let mut expired = Vec::new();
    for entry in records::read(&store, SIGN_INS)? {
        if records::parse::<SignIn>(&entry)?.expires_at < now {
            expired.push(entry.key);
        }
    }
    records::delete(&store, &expired)?;
    let (token, key_id, expires_at) = (random_hex(20)?, key.id.clone(), Time(now.0 + SIGN_IN_LIFETIME));
    let mut transaction = Transaction::default();
    transaction.put.push((
        record_of(&token),
        serde_json::to_string(&SignIn { key_id, expires_at })?,
    ));
    records::commit(&store, &transaction)?;
    Ok((token, expires_at))
}

/// Consumes a sign-in token. Returns `None` if it is unknown, used or expired, or if its key was revoked.
pub fn redeem(home: &Layout, token: &str) -> Result<Option<AccessKey>> {
    match records::update(&home.store()?, &record_of(token), |record| Ok(record.take()))? {
        Some(SignIn { key_id, expires_at }) if Time::now() <= expires_at => find(home, &key_id),
        _ => Ok(None),
    }
}

fn update_in<T>(store: &dyn Store, change: impl Fn(&mut Vec<AccessKey>) -> Result<T>) -> Result<T> {
    records::transact(store, |transaction| {
        let entries = records::read(store, KEYS)?;
        let mut keys = decode(&entries)?;
        let result = change(&mut keys)?;
        let (unlimited, limited): (Vec<_>, _) = keys.iter().partition(|key| key.limits.is_unlimited());
        for (record, keys) in [(KEYS, unlimited), (LIMITED_KEYS, limited)] {
            let stored = entries.iter().find(|entry| entry.key == record);
            let (revision, previous) = stored.map_or((0, "[]"), |entry| (entry.revision, &entry.value));
            let next = serde_json::to_string(&keys)?;
            transaction.expect.push((record.to_owned(), revision));
            transaction
                .put
                .extend((next != previous).then(|| (record.to_owned(), next)));
        }
        Ok(result)
    })
}

fn decode(entries: &[Entry]) -> Result<Vec<AccessKey>> {
    let known = entries
        .iter()
        .filter(|entry| [KEYS, LIMITED_KEYS].contains(&entry.key.as_str()));
    let mut keys = known
        .map(records::parse)
        .collect::<Result<Vec<Vec<AccessKey>>>>()?
        .concat();
    keys.sort_by_key(|key| key.created_at);
    Ok(keys)
}

fn record_of(token: &str) -> String {
    let hash: String = Sha256::digest(token).iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{SIGN_INS}{hash}")
}

#[cfg(test)]
mod tests {
    use metadata_store::MemoryStore;

    use super::*;

    #[test]
    fn the_record_that_earlier_releases_read_has_no_limited_key() -> Result<()> {
        let store = MemoryStore::default();
        for (name, users) in [("deploy", vec!["app".to_owned()]), ("admin", Vec::new())] {
            let key = AccessKey::generate(
                name,
                false,
                KeyLimits {
                    users,
                    ..KeyLimits::default()
                },
            )?;
            update_in(&store, |keys| {
                keys.push(key.clone());
                Ok(())
            })?;
        }
        let (earlier, _) = records::get::<Vec<AccessKey>>(&store, "access/keys")?.unwrap_or_default();
        assert_eq!(Vec::from_iter(earlier.iter().map(|key| &key.name)), ["admin"]);
        assert_eq!(read(&store)?.len(), 2);
        Ok(())
    }
}

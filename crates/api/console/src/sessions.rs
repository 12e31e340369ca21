//! The sessions of signed-in browsers. They are in the metadata store, so they survive a restart and work on every host.
//!
//! Invariants:
//! - The store holds only a hash of a session's secret.
//! - Every request looks the session's access key up, so removing a key ends its sessions at once.

use std::time::Duration;

use anyhow::Result;
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use cluster_records::access_keys::{self, AccessKey};
use cluster_records::identity::random_hex;
use cluster_records::layout::Layout;
use cluster_records::records;
use control_api::time::Time;
use metadata_store::{Store, Transaction};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// How long a session lasts.
pub(crate) const LIFETIME: Duration = Duration::from_secs(12 * 3600);
/// A sign-in beyond this number of sessions ends the oldest one.
const SESSIONS_MAX: usize = 100;
const PREFIX: &str = "api/console/sessions/";

/// The secret of a session. Neither half is of any use without the other.
pub(crate) struct Secret {
    /// Scripts cannot read this half, but a browser sends it to every port of the host.
    pub(crate) cookie: String,
    /// Only the console's own origin has this half, which it sends in a header.
    pub(crate) proof: String,
}

#[derive(Serialize, Deserialize)]
struct Session {
    key_id: String,
    expires_at: Time,
}

impl Secret {
    fn record(&self) -> String {
        let hash = Sha256::digest(format!("{}:{}", self.cookie, self.proof));
        format!("{PREFIX}{}", BASE64_URL_SAFE_NO_PAD.encode(hash))
    }
}

/// Begins a session that has the rights of this access key.
pub(crate) fn begin(store: &dyn Store, key_id: String, now: Time) -> Result<Secret> {
    make_room(store, now)?;
    let secret = Secret {
        cookie: random_hex(20)?,
        proof: random_hex(20)?,
    };
    let session = Session {
        key_id,
        expires_at: Time(now.0 + LIFETIME),
    };
    let mut transaction = Transaction::default();
    transaction
        .put
        .push((secret.record(), serde_json::to_string(&session)?));
    records::commit(store, &transaction)?;
    Ok(secret)
}

/// The access key of a session, unless the session has ended or the key was removed.
pub(crate) fn key_of(home: &Layout, secret: &Secret) -> Result<Option<AccessKey>> {
    let session = find(&home.store()?, secret, Time::now())?;
    session.map_or(Ok(None), |session| access_keys::find(home, &session.key_id))
}

/// Ends a session.
pub(crate) fn end(store: &dyn Store, secret: &Secret) -> Result<()> {
    records::delete(store, &[secret.record()])
}

fn find(store: &dyn Store, secret: &Secret, now: Time) -> Result<Option<Session>> {
    let session = records::get::<Session>(store, &secret.record())?.map(|(session, _)| session);
    Ok(session.filter(|session| now < session.expires_at))
}

/// Deletes the expired sessions, and as many of the oldest ones as it takes to admit another.
fn make_room(store: &dyn Store, now: Time) -> Result<()> {
    let mut sessions = Vec::new();
    for entry in records::read(store, PREFIX)? {
        sessions.push((records::parse::<Session>(&entry)?.expires_at, entry.key));
    }
    sessions.sort();
    let expired_count = sessions.partition_point(|(expires_at, _)| *expires_at <= now);
    sessions.truncate(expired_count.max(sessions.len().saturating_sub(SESSIONS_MAX - 1)));
    records::delete(store, &Vec::from_iter(sessions.into_iter().map(|(_, key)| key)))
}

#[cfg(test)]
mod tests {
    use metadata_store::MemoryStore;

    use super::*;

    #[test]
    fn a_session_expires_and_the_next_sign_in_deletes_it() -> Result<()> {
        let (store, start) = (MemoryStore::default(), Time::of_micros(0));
        let (secret, expiry) = (begin(&store, "key".into(), start)?, Time(start.0 + LIFETIME));
        assert!(find(&store, &secret, start)?.is_some());
        assert!(find(&store, &secret, expiry)?.is_none());
        begin(&store, "key".into(), expiry)?;
        assert_eq!(records::read(&store, PREFIX)?.len(), 1);
        Ok(())
    }

    #[test]
    fn a_sign_in_beyond_the_limit_ends_the_oldest_session() -> Result<()> {
        let (store, later) = (MemoryStore::default(), Time::of_micros(1));
        let oldest = begin(&store, "key".into(), Time::of_micros(0))?;
        for _ in 0..SESSIONS_MAX {
            assert!(find(&store, &oldest, later)?.is_some());
            begin(&store, "key".into(), later)?;
        }
        assert!(find(&store, &oldest, later)?.is_none());
        assert_eq!(records::read(&store, PREFIX)?.len(), SESSIONS_MAX);
        Ok(())
    }
}

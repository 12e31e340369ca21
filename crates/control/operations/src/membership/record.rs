//! Changing a host's record in the metadata store.

use anyhow::{Context, Result};
use cluster_records::hosts::{Host, MEMBERS};
use cluster_records::records;
use control_api::{Error, error, fail};
use metadata_store::{Store, Transaction};

/// How often a compare-and-swap is tried.
pub(super) const ATTEMPTS_MAX: usize = 20;

pub(super) fn key_of(name: &str) -> String {
    format!("{MEMBERS}{name}")
}

/// Changes the record of a member. It never recreates that of a host that was removed.
pub(super) fn update(store: &dyn Store, name: &str, change: impl Fn(&mut Host)) -> Result<()> {
    for _ in 0..ATTEMPTS_MAX {
        let (before, revision) = records::get::<Host>(store, &key_of(name))?.with_context(|| unknown(name))?;
        let mut host = before.clone();
        change(&mut host);
        if host == before || records::try_commit(store, &put(name, &host, revision)?)?.is_some() {
            return Ok(());
        }
    }
    fail!(Busy, "other processes keep changing the record of {name}"; "try again")
}

/// Writes the record if it has this revision, where 0 means that it is absent.
pub(super) fn put(name: &str, host: &Host, revision: u64) -> Result<Transaction> {
    Ok(Transaction {
        expect: vec![(key_of(name), revision)],
        put: vec![(key_of(name), serde_json::to_string(host)?)],
        ..Transaction::default()
    })
}

pub(super) fn unknown(name: &str) -> Error {
    error!(NotFound, "there is no host {name:?}"; "`borealis host list` shows the hosts")
}

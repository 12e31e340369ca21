//! The hosts' certificate authority in the metadata store, and the renewal of this host's certificates.
//!
//! Each host keeps a copy of the record. A host reaches the store only with valid certificates, so without the copy it could not
//! return after a shutdown that has outlasted them.

mod rotation;

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::SystemTime;

use anyhow::{Context, Result};
use control_api::error;
use host_link::{Authority, Certificates, Keys, PublicKeys, is_renewal_due};
use metadata_store::{Store, Transaction};
use serde::{Deserialize, Serialize};

use crate::hosts::{self, FIRST_HOST, Hosts};
use crate::layout::{Cluster, Layout};
use crate::links::certificates_folder;
use crate::records;
use crate::regions::Regions;
pub use rotation::{AuthorityRecord, Phase};

const KEY: &str = "hosts/authority";

/// The record from which this host's certificates were issued, and the time by its own clock.
#[derive(Serialize, Deserialize)]
struct Installed {
    record: AuthorityRecord,
    issued_at: SystemTime,
}

/// Creates the authority and the first host's certificates unless they exist, and returns the authority's fingerprint.
pub fn ensure(layout: &Layout, store: &dyn Store) -> Result<String> {
    if records::get::<AuthorityRecord>(store, KEY)?.is_none() {
        let authority = Authority::generate(&Cluster::load(&layout.home())?.cluster)?;
        // A concurrent call may win, and its authority is as good.
        replace(store, 0, &AuthorityRecord::new(authority))?;
    }
    let (record, _) = read(store)?;
    // Once there is a list of hosts, the agent maintains the files.
    if Hosts::load(layout)?.is_none() {
        reissue(layout, FIRST_HOST, &record, SystemTime::now())?;
    }
    Ok(record.signer.fingerprint()?)
}

/// Gives a new store this authority, and its first host the certificates.
pub fn found(layout: &Layout, store: &dyn Store, authority: Authority) -> Result<()> {
    let record = AuthorityRecord::new(authority);
    replace(store, 0, &record)?;
    reissue(layout, FIRST_HOST, &record, SystemTime::now())
}

/// The hosts and the other regions, all of which confirm each phase of a rotation.
pub fn participants(store: &dyn Store) -> Result<BTreeSet<String>> {
    let regions = Regions::read(store)?
        .into_iter()
        .flat_map(|regions| regions.peers.into_keys());
    Ok(hosts::read_members(store)?
        .into_keys()
        .chain(regions.map(|name| participant(&name)))
        .collect())
}

/// Notes that another region trusts the authorities of this generation.
pub fn confirm_region(store: &dyn Store, region: &str, generation: u64) -> Result<()> {
    records::update(store, KEY, |record: &mut Option<AuthorityRecord>| {
        if let Some(record) = record
            .as_mut()
            .filter(|record| record.is_rotating() && record.generation == generation)
        {
            record.confirm(&participant(region), &participants(store)?);
        }
        Ok(())
    })
}

/// Signs the keys of a joining host.
pub fn issue(store: &dyn Store, host: &str, keys: &PublicKeys) -> Result<Certificates> {
    sign(&read(store)?.0, host, keys, SystemTime::now())
}

/// Writes this host's keys and certificates. Running daemons use them from their next connection on.
pub fn install(layout: &Layout, keys: &Keys, certificates: &Certificates) -> Result<()> {
    let folder = certificates_folder(layout);
    keys.install(&folder, certificates)
        .with_context(|| format!("write the certificates in {}", folder.display()))
}

/// The record and its revision.
pub fn read(store: &dyn Store) -> Result<(AuthorityRecord, u64)> {
    let missing = error!(InvalidState, "a single host has no certificate authority for hosts";
        "`borealis host invite` creates it");
    records::get(store, KEY)?.context(missing)
}

/// Begins a rotation, unless one is in progress. The agents complete it.
pub fn begin_rotation(store: &dyn Store) -> Result<()> {
    let (mut record, revision) = read(store)?;
    if !record.is_rotating() {
        record.begin(record.signer.successor()?);
        // A stable record changes only when another rotation begins.
        replace(store, revision, &record)?;
    }
    Ok(())
}

/// Replaces this host's keys and certificates if they are old or missing. It does not need the store.
pub fn renew(layout: &Layout, host: &str, now: SystemTime) -> Result<()> {
    match installed(layout)? {
        Some(copy) if is_renewal_due(copy.issued_at, now) || !Keys::are_installed(&certificates_folder(layout)) => {
            reissue(layout, host, &copy.record, now)
        }
        _ => Ok(()),
    }
}

/// Installs what the store's record demands of this host, and confirms that. The next call repeats a write that has lost a race.
pub fn synchronize(layout: &Layout, host: &str, store: &dyn Store) -> Result<()> {
    let copy = installed(layout)?.map(|copy| copy.record);
    let (stored, revision) = match (records::get::<AuthorityRecord>(store, KEY)?, &copy) {
        // The store's secrets were discarded.
        (None, Some(copy)) => return replace(store, 0, copy),
        (stored, _) => stored.context("the metadata store has no certificate authority")?,
    };
    match copy {
        // The store was recovered from older data. A replaced authority must not return.
        Some(copy) if stored.generation < copy.generation => return replace(store, revision, &copy),
        Some(copy) if copy.signer == stored.signer && copy.also_trusted() == stored.also_trusted() => {}
        _ => reissue(layout, host, &stored, SystemTime::now())?,
    }
    if stored.is_rotating() {
        let mut record = stored.clone();
        record.confirm(host, &participants(store)?);
        if record != stored {
            replace(store, revision, &record)?;
        }
    }
    Ok(())
}

fn participant(region: &str) -> String {
    format!("the region {region}")
}

/// Writes the record, unless it has changed since `revision`.
fn replace(store: &dyn Store, revision: u64, record: &AuthorityRecord) -> Result<()> {
    let transaction = Transaction {
        expect: vec![(KEY.to_owned(), revision)],
        put: vec![(KEY.to_owned(), serde_json::to_string(record)?)],
        ..Transaction::default()
    };
    records::try_commit(store, &transaction).map(drop)
}

fn sign(record: &AuthorityRecord, host: &str, keys: &PublicKeys, now: SystemTime) -> Result<Certificates> {
    let mut certificates = record.signer.issue(host, keys, now).context("issue certificates")?;
    if let Some(other) = record.also_trusted() {
        certificates.trust(other);
    }
    Ok(certificates)
}

/// The copy is written last, so an interrupted call is repeated.
fn reissue(layout: &Layout, host: &str, record: &AuthorityRecord, now: SystemTime) -> Result<()> {
    let keys = Keys::generate()?;
    install(layout, &keys, &sign(record, host, &keys.public(), now)?)?;
    let (path, copy) = (
        copy_file(layout),
        Installed {
            record: record.clone(),
            issued_at: now,
        },
    );
    io::replace_file(&path, &serde_json::to_vec(&copy)?, io::Access::OwnerOnly)
        .with_context(|| format!("write {}", path.display()))?;
    tracing::info!(generation = record.generation, "certificates.issue");
    Ok(())
}

fn installed(layout: &Layout) -> Result<Option<Installed>> {
    let path = copy_file(layout);
    let text = match std::fs::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        text => text.with_context(|| format!("read {}", path.display()))?,
    };
    // The decoder's error could quote the key.
    let damaged =
        || error!(Corruption, "{} cannot be decoded", path.display(); "remove it, and the agent writes it again");
    serde_json::from_slice(&text).ok().map(Some).with_context(damaged)
}

fn copy_file(layout: &Layout) -> PathBuf {
    certificates_folder(layout).join("authority.json")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use metadata_store::MemoryStore;

    use super::*;

    #[test]
    fn renewal_needs_no_store_and_a_rotation_survives_an_older_store() -> Result<()> {
        let layout = Layout::new(std::env::temp_dir().join(format!("borealis-authority-{}", std::process::id())));
        let certificate = || std::fs::read(certificates_folder(&layout).join("agent.pem"));
        let (store, old) = (
            MemoryStore::default(),
            AuthorityRecord::new(Authority::generate("0123")?),
        );
        replace(&store, 0, &old)?;
        synchronize(&layout, FIRST_HOST, &store)?;
        let first = certificate()?;
        for (days, is_renewed) in [(29, false), (31, true)] {
            renew(
                &layout,
                FIRST_HOST,
                SystemTime::now() + Duration::from_secs(days * 86_400),
            )?;
            assert_eq!(certificate()? != first, is_renewed);
        }

        let settle = || {
            (0..3)
                .try_for_each(|_| synchronize(&layout, FIRST_HOST, &store))
                .and_then(|()| read(&store))
        };
        begin_rotation(&store)?;
        let (new, revision) = settle()?;
        assert!(!new.is_rotating() && new.signer != old.signer);
        replace(&store, revision, &old)?;
        assert_eq!(settle()?.0, new);
        Ok(std::fs::remove_dir_all(layout.directory())?)
    }
}

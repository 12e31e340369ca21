//! The agent's thread that unwraps and replaces the metadata key, re-encrypts the secrets, and purges the host's files.
//!
//! Each round derives its step from the store, so an agent that was killed continues where it was.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, anyhow};
use cluster_records::crash_points::crash_point;
use cluster_records::hosts::{FIRST_HOST, Hosts};
use cluster_records::layout::{FIRST_NAME, Layout};
use cluster_records::{events, records};
use control_api::clusters::Event;
use daemon_clients::keys;
use encryption::KeySet;
use metadata_store::secrets::{self, Inventory};
use metadata_store::{Connection, Store, StoreError, Transaction};

use super::record::{Clusters, HostReport, RECORD, Record, Rewritten};

/// The clusters' keys and the metadata key are below it.
const WATCHED: &str = "keys/";
/// The longest wait for a change. A new etcd member is noticed within this time.
const IDLE_WAIT: Duration = Duration::from_secs(30);
/// The first pause after a failure, and the pause while the store is unavailable or work is in progress.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// Limits the work during a burst of commits.
const ROUND_PAUSE: Duration = Duration::from_millis(50);

/// Runs for as long as the process does. A lasting failure is logged once.
pub fn maintain(home: &Layout) -> ! {
    let store = Connection::without_file(&home.control_socket()).raw();
    let (mut pause, mut logged) = (PAUSE_MIN, None);
    loop {
        // The wait fails when the control process ends, so the next one gets the keys at once.
        let waited = store.read(RECORD).and_then(|before| {
            let outcome =
                Round::run(home, &store, logged.is_some()).map_err(|error| control_api::Error::from(error).message);
            if let Some(why) = outcome.as_ref().err().filter(|why| logged.as_ref() != Some(*why)) {
                tracing::warn!("metadata_key.maintain: {why}");
            }
            pause = match outcome {
                Ok(true) => IDLE_WAIT,
                Err(_) if logged.is_some() => PAUSE_MAX.min(pause * 2),
                Ok(false) | Err(_) => PAUSE_MIN,
            };
            logged = outcome.err();
            std::thread::sleep(ROUND_PAUSE);
            store.wait(WATCHED, before.revision, pause)
        });
        if let Err(error) = waited {
            tracing::debug!(%error, "metadata_key.wait");
            std::thread::sleep(PAUSE_MIN);
        }
    }
}

struct Round<'a> {
    home: &'a Layout,
    store: &'a Connection,
    record: Option<Record>,
    record_revision: u64,
    clusters: Clusters,
}

impl Round<'_> {
    /// Returns whether nothing is left to do.
    fn run(home: &Layout, store: &Connection, has_failed: bool) -> Result<bool> {
        // The record comes first, so that no change of it rests on older clusters than the previous change did.
        let (record, revision) = records::get(store, RECORD)?.unzip();
        let round = Round {
            home,
            store,
            record,
            record_revision: revision.unwrap_or(0),
            clusters: keys::store::of_existing_clusters(store)?,
        };
        if round.record.is_none() && round.clusters.is_empty() {
            // The control process must stop reporting the failure. Where no key ever existed, it may be of an earlier release.
            if has_failed && !records::read(store, WATCHED)?.is_empty() {
                store.provide_keys(Ok(None))?;
            }
            return Ok(true);
        }
        // A host purges its files even if it lacks the key, or one of several master keys.
        let (advanced, purged) = (round.advance(), round.purge());
        let mut report = purged.as_ref().ok().cloned().unwrap_or_default();
        let outcome = advanced.and(purged).map_err(control_api::Error::from);
        report.waiting_for = report
            .waiting_for
            .or(outcome.as_ref().err().map(|error| error.message.clone()));
        let host = Hosts::load(home)?.map_or(FIRST_HOST.to_owned(), |hosts| hosts.own);
        records::update(store, &HostReport::key(&host), |stored| {
            Ok(stored.replace(report.clone()))
        })?;
        Ok(outcome?.purged.is_some())
    }

    fn advance(&self) -> Result<()> {
        let keys = self.record.as_ref().map(|record| self.open(record)).transpose();
        self.store
            .provide_keys(keys.as_ref().map(Option::as_ref).map_err(ToString::to_string))?;
        let Some((record, keys)) = self.record.clone().zip(keys?) else {
            return self.replace_key(&KeySet::generate([]));
        };
        match self.clusters.is_empty() {
            true if !record.is_decrypting() => self.begin_decryption(record),
            false if record.needs_new_key(&self.clusters) => self.replace_key(&KeySet::generate(keys.keys().cloned())),
            _ if record.rewritten.is_none() => self.rewrite(record, &keys),
            _ => self.add_envelopes(record, &keys, Transaction::default()),
        }
    }

    /// The master key is needed only if no process has the key in memory.
    fn open(&self, record: &Record) -> Result<KeySet> {
        match (self.store.key(record.key), record.envelopes.first()) {
            (Ok(key), Some((_, envelope))) => return Ok(envelope.open_with_data_key(&key)?),
            (Ok(_) | Err(StoreError::MissingKey(_)), _) => {}
            (Err(error), _) => return Err(error.into()),
        }
        // A cluster's master key that has no envelope may be one that was relocated.
        let mut attempts = record.envelopes.clone();
        for source in self.clusters.values().map(|cluster| cluster.source()) {
            if attempts.iter().all(|(other, _)| *other != source) {
                attempts.extend(
                    record
                        .envelopes
                        .iter()
                        .map(|(_, envelope)| (source.clone(), envelope.clone())),
                );
            }
        }
        let mut failure = None;
        for (source, envelope) in attempts {
            let envelope = envelope.with_master_key(source.master);
            // The audit log already has the failures of each cluster's master key, once and not for every retry.
            match keys::open_here(self.home, &envelope, &source.access) {
                Ok(opened) => return keys::record_unwrap(self.home, None, &envelope, Ok(opened)),
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        Err(failure.map_or_else(|| anyhow!("the record {RECORD} has no envelope"), Into::into))
    }

    fn replace_key(&self, keys: &KeySet) -> Result<()> {
        let record = Record {
            key: keys.active.id(),
            envelopes: Vec::new(),
            clusters: BTreeMap::new(),
            rewritten: None,
        };
        let mut transaction = Transaction::default();
        secrets::set_key(self.store, Some(record.key), &mut transaction)?;
        self.add_envelopes(record, keys, transaction)
    }

    /// Wraps the keys under the master keys that lack an envelope. One that is unavailable does not hold up the others.
    fn add_envelopes(&self, mut record: Record, keys: &KeySet, transaction: Transaction) -> Result<()> {
        let mut failures: Vec<(keys::KeySource, anyhow::Error)> = Vec::new();
        for cluster in self.clusters.values() {
            let source = cluster.source();
            if !record.has_envelope(&source) && failures.iter().all(|(failed, _)| *failed != source) {
                // Only the cluster's own envelope proves that the name still leads to its master key.
                let opened = keys::open_here(self.home, &cluster.envelope, &source.access).map_err(anyhow::Error::from);
                match opened.and_then(|_| source.wrap_here(self.home, None, keys)) {
                    Ok(envelope) => record.envelopes.push((source, envelope)),
                    Err(error) => failures.push((source, error)),
                }
            }
        }
        let covered = self
            .clusters
            .iter()
            .filter(|(_, cluster)| record.has_envelope(&cluster.source()));
        record.clusters = covered
            .map(|(owner, cluster)| (owner.clone(), cluster.active()))
            .collect();
        if !record.envelopes.is_empty() && self.record.as_ref() != Some(&record) {
            self.store.provide_keys(Ok(Some(keys)))?;
            self.commit(Some(record), transaction)?;
            crash_point("metadata-key-stored");
        }
        failures.pop().map_or(Ok(()), |(_, error)| Err(error))
    }

    /// Operators destroy the master key of a removed cluster, so the remaining clusters must not depend on it.
    fn begin_decryption(&self, mut record: Record) -> Result<()> {
        let mut transaction = Transaction::default();
        let message = "no encrypted cluster remains, so the secrets in the metadata store are no longer encrypted";
        events::add(
            &mut transaction,
            &Event::now(FIRST_NAME, "metadata-decrypted", message.to_owned()),
        )?;
        secrets::set_key(self.store, None, &mut transaction)?;
        (record.clusters, record.rewritten) = (BTreeMap::new(), None);
        self.commit(Some(record), transaction)
    }

    fn rewrite(&self, mut record: Record, keys: &KeySet) -> Result<()> {
        let secrets = Inventory::read(self.store)?;
        if secrets.pending_bytes() != 0 {
            return Ok(secrets.reencrypt(self.store, keys)?);
        }
        crash_point("metadata-rewritten");
        let remaining = KeySet {
            active: keys.active.clone(),
            older: Vec::new(),
        };
        record
            .envelopes
            .iter_mut()
            .for_each(|(_, envelope)| *envelope = envelope.with_keys(&remaining));
        record.rewritten = Some(Rewritten {
            revision: secrets.revision,
            bytes: secrets.total_bytes(),
        });
        self.commit(
            Some(record).filter(|record| !record.is_decrypting()),
            Transaction::default(),
        )
    }

    fn purge(&self) -> Result<HostReport> {
        let Some(Rewritten { revision, .. }) = self.record.as_ref().and_then(|record| record.rewritten) else {
            return Ok(HostReport::default());
        };
        let remainder = self.store.purge(revision)?;
        Ok(HostReport {
            purged: remainder.is_none().then_some(revision),
            waiting_for: remainder.map(|place| format!("earlier values are still in {place}")),
        })
    }

    /// If another host has changed the record meanwhile, the next round continues from its change.
    fn commit(&self, record: Option<Record>, mut transaction: Transaction) -> Result<()> {
        transaction.expect.push((RECORD.to_owned(), self.record_revision));
        match record {
            Some(record) => transaction
                .put
                .push((RECORD.to_owned(), serde_json::to_string(&record)?)),
            None => transaction.delete.push(RECORD.to_owned()),
        }
        records::try_commit(self.store, &transaction).map(drop)
    }
}

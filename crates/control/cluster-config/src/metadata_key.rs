//! The key that encrypts the secrets in the metadata store. `docs/internals/formats/metadata.md` describes its records.
//!
//! The key exists while the directory has an encrypted cluster, and is wrapped under each master key in use. Every agent maintains
//! it, and a compare-and-swap admits one of two concurrent changes.
//!
//! Invariants:
//! - The store's header names a key in the same commit that stores its envelopes.
//! - A key leaves the envelopes only when no value is encrypted with it.

mod maintenance;
mod record;

use std::time::Duration;

use anyhow::{Context, Result};
use cluster_records::hosts::{FIRST_HOST, Hosts};
use cluster_records::layout::Layout;
use cluster_records::records::{self, explain};
use control_api::encryption::EncryptionPart;
use control_api::{error, require};
use daemon_clients::keys;
use daemon_clients::wait::Wait;
use encryption::KeyId;
use metadata_store::secrets::{self, Inventory};
use metadata_store::{StoreError, Transaction};

use crate::shared_files;
pub use maintenance::maintain;
use record::{HostReport, RECORD, Record};

const PART_NAME: &str = "metadata store";
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

/// How far the store has followed the cluster whose active data key is `active`.
pub fn progress(home: &Layout, active: KeyId) -> EncryptionPart {
    read_progress(home, active).unwrap_or_else(|error| EncryptionPart {
        name: PART_NAME.to_owned(),
        waiting_for: Some(control_api::Error::from(error).message),
        ..EncryptionPart::default()
    })
}

/// Waits until the secrets no longer depend on the master key of a removed cluster, which its operator may destroy next.
pub fn wait_for_release(home: &Layout) -> Result<()> {
    let (store, wait) = (home.store()?, Wait::up_to(RELEASE_TIMEOUT));
    while let Some((record, _)) = records::get::<Record>(&store, RECORD)? {
        let clusters = keys::store::of_existing_clusters(&store)?;
        if !record.is_decrypting() && clusters.values().any(|cluster| record.has_envelope(&cluster.source())) {
            break;
        }
        require!(
            wait.pause(),
            Timeout,
            "the secrets in the metadata store still need a former master key"
        );
    }
    Ok(())
}

fn read_progress(home: &Layout, active: KeyId) -> Result<EncryptionPart> {
    let store = home.store()?.raw();
    let record = records::get::<Record>(&store, RECORD)?.map(|(record, _)| record);
    let rewritten = record
        .filter(|record| record.clusters.values().any(|key| *key == active))
        .and_then(|record| record.rewritten);
    let (total_bytes, pending_bytes) = match rewritten {
        Some(rewritten) => (rewritten.bytes, 0),
        None => Inventory::read(&store)
            .map(|secrets| (secrets.total_bytes(), secrets.pending_bytes()))
            .map_err(explain)?,
    };
    let mut waiting_for = None;
    for host in Hosts::load(home)?.map_or(vec![FIRST_HOST.to_owned()], |hosts| hosts.members.into_keys().collect()) {
        let (report, _) = records::get::<HostReport>(&store, &HostReport::key(&host))?.unwrap_or_default();
        if rewritten.is_none_or(|rewritten| report.purged != Some(rewritten.revision)) {
            let unexplained = || format!("waiting for the agent on {host}");
            waiting_for = Some(
                report
                    .waiting_for
                    .map_or_else(unexplained, |why| format!("on {host}, {why}")),
            );
            break;
        }
    }
    Ok(EncryptionPart {
        name: PART_NAME.to_owned(),
        total_bytes,
        pending_bytes,
        waiting_for,
    })
}

/// The secrets that no reachable host can decrypt.
pub struct UnreadableSecrets {
    /// Their keys in the store.
    pub names: Vec<String>,
    /// Why the metadata key cannot be unwrapped.
    pub reason: String,
    record_revision: u64,
}

impl UnreadableSecrets {
    /// Fails unless the agent has tried the master keys in vain.
    pub fn find(home: &Layout) -> Result<UnreadableSecrets> {
        let store = home.store()?;
        let (record, record_revision) = records::get::<Record>(&store, RECORD)?
            .context(error!(InvalidState, "the metadata store is not encrypted"))?;
        let reason = match store.key(record.key) {
            Err(error @ StoreError::MissingKey(_)) => error.to_string(),
            Err(error) => return Err(explain(error).into()),
            Ok(_) => return Err(error!(InvalidState, "the secrets in the metadata store are readable").into()),
        };
        require!(store.status().map_err(explain)?.problems.contains(&reason), Unavailable, "{reason}"; "run `borealis up`, and try again");
        let secrets = Inventory::read(&store.raw()).map_err(explain)?;
        let names = secrets.encrypted().map(|entry| entry.key.clone()).collect();
        Ok(UnreadableSecrets {
            names,
            reason,
            record_revision,
        })
    }

    /// Deletes them, and then the metadata key. The hosts publish their settings and their certificate authority again.
    pub fn discard(&self, home: &Layout) -> Result<()> {
        let store = home.store()?.raw();
        let deletion = |delete| Transaction {
            expect: vec![(RECORD.to_owned(), self.record_revision)],
            delete,
            ..Transaction::default()
        };
        for name in &self.names {
            records::commit(&store, &deletion(shared_files::with_index(name)))?;
        }
        let mut last = deletion(vec![RECORD.to_owned()]);
        secrets::set_key(&store, None, &mut last).map_err(explain)?;
        records::commit(&store, &last).map(drop)
    }
}

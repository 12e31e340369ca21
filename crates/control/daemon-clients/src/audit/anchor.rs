//! The anchor of a host's chain: a recent head in the metadata store, which reveals a log that was truncated or rewritten.
//!
//! Invariants:
//! - An anchor names only a durable entry, so a power failure is never mistaken for a truncation.
//! - An anchor that moves to a head which does not descend from it keeps that fault until the log is archived.
//! - The anchor permits a deletion before any file is deleted.

use anyhow::Result;
use audit_log::{Anchors, Expiry, Fault, Head, Log};
use cluster_records::records;
use metadata_store::Store;
use serde::{Deserialize, Serialize};

const PREFIX: &str = "audit/anchors/";

/// What the metadata store knows of a host's chain.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Anchor {
    /// A recent entry.
    pub head: Head,
    /// The last entry that may have been deleted.
    pub expired_sequence: u64,
    /// The first fault that was found while the anchor was moved.
    pub fault: Option<Fault>,
}

impl Anchor {
    /// What verification compares the chain with.
    pub fn expectations(&self) -> Anchors {
        Anchors {
            heads: vec![self.head.clone()],
            expired_sequence: Some(self.expired_sequence),
        }
    }
}

/// A host's anchor, if it has one yet.
pub fn read(store: &dyn Store, host: &str) -> Result<Option<Anchor>> {
    Ok(records::get(store, &format!("{PREFIX}{host}"))?.map(|(anchor, _)| anchor))
}

/// Anchors a host's log at the beginning of a new chain.
pub fn reset(store: &dyn Store, host: &str) -> Result<()> {
    records::update(store, &format!("{PREFIX}{host}"), |stored| {
        *stored = Some(Anchor::default());
        Ok(())
    })
}

/// Moves the anchor to the log's last entry, and carries out the `expiry`. A damaged log expires only if it is too large.
pub fn advance(store: &dyn Store, host: &str, log: &Log, expiry: Option<Expiry>) -> Result<Anchor> {
    let anchor = records::update(store, &format!("{PREFIX}{host}"), |stored: &mut Option<Anchor>| {
        let head = log.head()?;
        log.sync()?;
        let fault = match &*stored {
            None => log.verify(&Anchors::default())?.err(),
            Some(anchor) if anchor.fault.is_some() => anchor.fault,
            // The times of old entries decide about their deletion, so they have to be authentic.
            Some(anchor) if expiry.is_some_and(|expiry| !expiry.is_early) => log.verify(&anchor.expectations())?.err(),
            Some(anchor) if anchor.head == head => None,
            Some(anchor) => log.verify_between(&anchor.head, &head)?.err(),
        };
        let expired_sequence = match &*stored {
            Some(anchor) => anchor.expired_sequence,
            // A metadata store that was recovered has no anchors.
            None => log
                .files()?
                .first()
                .map_or(0, |file| file.first_sequence.saturating_sub(1)),
        };
        let permitted = expiry.filter(|expiry| expiry.is_early || fault.is_none());
        let expired_sequence = expired_sequence.max(permitted.map_or(0, |expiry| expiry.last_sequence));
        Ok(stored
            .insert(Anchor {
                head,
                expired_sequence,
                fault,
            })
            .clone())
    })?;
    if let Some(expiry) = expiry.filter(|expiry| expiry.last_sequence <= anchor.expired_sequence) {
        log.expire(expiry)?;
    }
    Ok(anchor)
}

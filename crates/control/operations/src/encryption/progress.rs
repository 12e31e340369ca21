//! Collects the progress of the places that store a cluster's data, and records its completion.
//!
//! Invariant: a part that does not answer, or that reports on another key, is not complete.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};
use cluster_records::layout::{Cluster, Layout};
use control_api::clusters::Event;
use control_api::encryption::{Encryption, EncryptionPart, EncryptionState};
use daemon_clients::keys::{self, KeyFile, KeyVersion};
use metadata_store::message::VolumeEncryption;

use crate::context::block_on;

const SILENT: &str = "it does not answer";
const BEHIND: &str = "it has not reported on the active key yet";

/// Returns the state and the parts of an encrypted cluster, and records the completion if there is one. Any process may call it.
pub fn advance(layout: &Layout) -> Result<Encryption> {
    keys::refresh(layout)?;
    let record = KeyFile::record_of(layout)?.context("the cluster has no keys")?;
    let mut version = record.current.clone();
    let parts = parts(layout, &version)?;
    if !record.divergent.is_empty() {
        // One envelope has to hold all keys, because the backup stores only that.
        for warning in keys::inherit(layout, &version.source(), &[])? {
            tracing::warn!(cluster = layout.name(), "keys.merge: {warning}");
        }
        version.is_complete = false;
    } else if !version.is_complete && parts.iter().all(EncryptionPart::is_complete) {
        let (kind, what) = match version.state() {
            EncryptionState::Rotating => ("key-rotation-completed", "the key rotation"),
            _ => ("encryption-completed", "encryption"),
        };
        let event = Event::now(
            layout.name(),
            kind,
            format!("{what} is complete: data key {}", version.active()),
        );
        let complete = KeyVersion {
            is_complete: true,
            ..version.clone()
        };
        version.is_complete = keys::store::replace(
            &layout.store()?,
            &keys::owner_of(layout)?,
            Some(&record),
            complete,
            &event,
        )?;
        keys::refresh(layout)?;
    }
    Ok(Encryption {
        state: version.state(),
        parts,
        ..Encryption::default()
    })
}

/// The progress of each part with the active key of `version`.
pub(super) fn parts(layout: &Layout, version: &KeyVersion) -> Result<Vec<EncryptionPart>> {
    let (home, active) = (layout.home(), version.active().to_string());
    let reports = block_on(async { Ok(home.control().encryption_progress().await?) })?;
    // The volumes are listed after the reports, so that one that a backtrack has just created counts as unreported.
    let (owner, file) = (keys::owner_of(layout)?, KeyFile::load(layout)?.unwrap_or_default());
    let volumes = BTreeSet::from_iter(
        file.volumes
            .into_iter()
            .filter_map(|(volume, other)| (other == owner).then_some(volume)),
    );
    let nodes = Cluster::load(&home)?.storage.into_iter();
    let mut parts = Vec::from_iter(nodes.map(|node| match reports.get(&node.name) {
        Some(reported) => of_node(&node.name, reported, &volumes, &active),
        None => unknown(&node.name, SILENT),
    }));
    parts.extend(super::local_files::parts(layout)?);
    parts.extend(of_backup(layout, &active)?);
    parts.push(cluster_config::metadata_key::progress(&home, version.active()));
    Ok(parts)
}

fn of_node(name: &str, reported: &[VolumeEncryption], volumes: &BTreeSet<String>, active: &str) -> EncryptionPart {
    let own = || reported.iter().filter(|report| volumes.contains(&report.volume));
    let is_current = !volumes.is_empty() && own().filter(|report| report.active_key == active).count() == volumes.len();
    let obstacle = own().find_map(|report| report.waiting_for.clone());
    if !is_current {
        return unknown(name, obstacle.as_deref().unwrap_or(BEHIND));
    }
    EncryptionPart {
        name: name.to_owned(),
        total_bytes: own().map(|report| report.total_bytes).sum(),
        pending_bytes: own().map(|report| report.pending_bytes).sum(),
        waiting_for: obstacle,
    }
}

fn of_backup(layout: &Layout, active: &str) -> Result<Option<EncryptionPart>> {
    let (name, backup) = (backup_service::NAME, crate::backups::describe(layout)?);
    Ok(
        backup.map(|backup| match backup.archive.map(|report| report.encryption) {
            Some(Some(report)) if report.active_key == active => EncryptionPart {
                name: name.to_owned(),
                total_bytes: report.total_bytes,
                pending_bytes: report.pending_bytes,
                waiting_for: report.waiting_for,
            },
            Some(_) => unknown(name, BEHIND),
            None => unknown(name, SILENT),
        }),
    )
}

fn unknown(name: &str, why: &str) -> EncryptionPart {
    EncryptionPart {
        name: name.to_owned(),
        waiting_for: Some(why.to_owned()),
        ..EncryptionPart::default()
    }
}

//! How the archiver opens its archive and appends manifests to it.
//!
//! Invariants:
//! - A manifest that may have reached the store is offered again, unchanged, until that is known.
//! - A manifest's token is durable in the directory before the manifest is written.
//! - The number of an acknowledged manifest is never used again, because a store that has lost the manifest may get it back.
//! - Every manifest has the envelopes of all keys that it needs, and one that drops an envelope is a checkpoint.

use object_store::Store;

use super::Archiver;
use crate::catalog::Catalog;
use crate::damage::{Damage, Rollback};
use crate::envelope::Object;
use crate::error::ArchiveError;
use crate::format::{Increment, Manifest, ObjectName};
use crate::keys::{self, WrappedKeys};
use crate::manifests::{self, Newest};
use crate::objects::{is_made, tolerate_loss};
use crate::ownership::{Ownership, token_of_run};
use crate::source::Source;

impl Archiver {
    /// Reads the store if necessary, and finishes the writes of the manifest and the damage report.
    pub(super) fn settle(&mut self, store: &dyn Store, source: &mut dyn Source) -> Result<(), ArchiveError> {
        if self.catalog.is_none() {
            self.open(store, source)?;
        }
        self.refresh_keys(source)?;
        self.write_damage_report(store, source)?;
        self.commit(store, source)?;
        while self.owes_manifest() {
            self.offer_envelopes(source)?;
            self.commit(store, source)?;
        }
        Ok(())
    }

    /// Whether the newest manifest is lost, is a checkpoint that has not been repeated, or has other envelopes than it should.
    fn owes_manifest(&self) -> bool {
        let newest = &self.known().manifest;
        let is_lost = self.stored_manifest == 0 || self.stored_manifest < newest.number;
        is_lost || newest.checkpoint == newest.number || newest.envelopes != self.needed_envelopes()
    }

    /// The cluster's envelope, and those earlier ones that have a key which is in use and which the cluster no longer has.
    fn needed_envelopes(&self) -> Vec<WrappedKeys> {
        let (stored, Some(keys)) = (&self.known().manifest.envelopes, &self.keys) else {
            return Vec::new();
        };
        if *stored == std::slice::from_ref(&keys.envelope) {
            return stored.clone();
        }
        let mut needed = self.known().keys_in_use();
        needed.extend(self.uploaded().map(ObjectName::key).chain([Some(keys.active())]));
        keys::covering([&keys.envelope].into_iter().chain(stored), needed)
    }

    /// If the envelopes change, the manifest is a checkpoint, so that the sweep deletes the manifests with the earlier ones.
    fn offer_envelopes(&mut self, source: &mut dyn Source) -> Result<(), ArchiveError> {
        let (catalog, envelopes) = (self.known(), self.needed_envelopes());
        if catalog.manifest.envelopes == envelopes {
            return self.offer(source, None, |_| ());
        }
        let has_same_key = catalog.active_key() == self.keys.as_ref().map(|keys| keys.active());
        let increments = catalog.increments().to_vec();
        self.offer(source, None, |manifest| {
            manifest.is_reencrypted = manifest.number == 1 || (manifest.is_reencrypted && has_same_key);
            (manifest.checkpoint, manifest.increments, manifest.envelopes) = (manifest.number, increments, envelopes);
        })
    }

    fn open(&mut self, store: &dyn Store, source: &mut dyn Source) -> Result<(), ArchiveError> {
        let ownership = source.ownership()?;
        let newest = match self.previous {
            Some(_) => Newest::listed(store, &ownership)?,
            None => Newest::remembered(store, &ownership)?,
        };
        let mut catalog = Catalog::load_own(store, newest, &ownership)?;
        let (stored_damage, previous) = (catalog.damage.clone(), self.previous.take());
        (self.stored_manifest, self.damage_report) = (
            catalog.manifest.number,
            newest.damage_report.max(ownership.damage_report),
        );
        let written = newest.manifest.max(ownership.manifest);
        if catalog.manifest.number < written {
            match catalog.manifest.number {
                0 => catalog.manifest.first = written + 1,
                _ if newest.manifest < written => catalog.unread.push(ArchiveError::Missing(Manifest::name(written))),
                _ => {}
            }
            catalog.manifest.number = written;
            if let Some(previous) = previous {
                // Snapshots do not vanish silently: the next check marks those that have lost objects.
                (catalog.manifest.snapshots, catalog.damage) = (previous.manifest.snapshots, previous.damage);
                catalog.manifest.envelopes.extend(previous.manifest.envelopes);
                catalog.manifest.is_reencrypted = false;
            }
        }
        if newest.manifest < ownership.manifest {
            catalog.damage.rollback = Some(Rollback {
                noticed_us: source.now_us(),
                found: newest.manifest,
                written: ownership.manifest,
            });
        }
        catalog.damage.add(&catalog.unread);
        self.has_unwritten_damage = catalog.damage != stored_damage || newest.damage_report < self.damage_report;
        self.maintenance.cursor = catalog.manifest.token;
        self.catalog = Some(catalog);
        self.revision += 1;
        Ok(())
    }

    /// Discards everything in progress, because the store is not as this archiver left it. The next step reads it again.
    pub(super) fn close(&mut self) {
        *self = Archiver {
            previous: self.catalog.take(),
            revision: self.revision + 1,
            wants_manifest: self.wants_manifest,
            verification: self.verification.take(),
            ..Archiver::new(self.keep_us, self.limits)
        };
    }

    /// The store has a manifest that this archiver did not write. The error says whose it is.
    pub(super) fn reopen(&mut self, store: &dyn Store, source: &mut dyn Source) -> ArchiveError {
        self.close();
        let late = || ArchiveError::Source("a manifest of an earlier backup process has arrived late".to_owned());
        self.settle(store, source).err().unwrap_or_else(late)
    }

    pub(super) fn write_damage_report(
        &mut self,
        store: &dyn Store,
        source: &mut dyn Source,
    ) -> Result<(), ArchiveError> {
        while self.has_unwritten_damage {
            let number = self.damage_report + 1;
            if is_made(store, &Damage::name(number), &self.known().damage.encode())? {
                update_ownership(source, |ownership| ownership.damage_report = number)?;
                self.has_unwritten_damage = false;
            }
            self.damage_report = number;
        }
        Ok(())
    }

    /// Prepares the next manifest in memory.
    pub(super) fn offer(
        &mut self,
        source: &mut dyn Source,
        increment: Option<Increment>,
        change: impl FnOnce(&mut Manifest),
    ) -> Result<(), ArchiveError> {
        let random = source.random()?;
        let token = token_of_run(*self.first_token.get_or_insert(random), random);
        let catalog = self.known();
        let mut manifest = catalog.next_manifest(token, increment.clone());
        // Only with an increment that goes on, and counting it: after a backtrack the one under way may stand on any other.
        if let Some(increment) = increment.filter(|increment| !increment.is_beside()) {
            let mut then = catalog.clone();
            then.manifest.increments.push(increment);
            let since_us = then.retained_since(source.now_us(), self.keep_us, &self.limits);
            manifest.first = manifest.first.max(first_kept(&then, since_us));
        }
        change(&mut manifest);
        update_ownership(source, |ownership| ownership.add(catalog.manifest.token, token))?;
        self.offered = Some(manifest);
        Ok(())
    }

    /// Writes the manifest that was offered, if there is one.
    pub(super) fn commit(&mut self, store: &dyn Store, source: &mut dyn Source) -> Result<(), ArchiveError> {
        let (Some(manifest), Some(catalog)) = (&self.offered, &mut self.catalog) else {
            return Ok(());
        };
        if 0 < self.stored_manifest {
            match tolerate_loss(manifests::read(store, self.stored_manifest))? {
                Ok(stored) if stored.token == catalog.manifest.token => {}
                Ok(_) => return Err(self.reopen(store, source)),
                Err(lost) => {
                    self.close();
                    return Err(lost);
                }
            }
        }
        if !is_made(store, &Manifest::name(manifest.number), &manifest.encode())? {
            return Err(self.reopen(store, source));
        }
        update_ownership(source, |ownership| ownership.manifest = manifest.number)?;
        let has_expired =
            catalog.manifest.first < manifest.first || manifest.snapshots.len() < catalog.manifest.snapshots.len();
        if has_expired {
            // The next survey finds the outdated objects that are still needed.
            self.reencryption.queue.clear();
        }
        if has_expired || manifest.checkpoint == manifest.number {
            self.reencryption.is_last_sweep &= manifest.checkpoint < manifest.number;
            self.maintenance.is_swept = false;
            // The damage report may name what has just expired.
            self.maintenance.is_checked &= catalog.damage.faults.is_empty();
        }
        catalog.advance(manifest.clone());
        (self.stored_manifest, self.revision) = (manifest.number, self.revision + 1);
        (self.offered, self.has_written) = (None, true);
        Ok(())
    }
}

fn update_ownership(source: &mut dyn Source, change: impl FnOnce(&mut Ownership)) -> Result<(), ArchiveError> {
    let mut ownership = source.ownership()?;
    change(&mut ownership);
    source.keep_ownership(&ownership)
}

/// The number of the oldest manifest to keep. Damage does not make increments expire early, since the lost objects may be put back.
fn first_kept(catalog: &Catalog, since_us: u64) -> u64 {
    let mut first = catalog.first_needed(since_us).unwrap_or(0);
    if !catalog.damage.faults.is_empty() {
        first = first.min(catalog.assumed_intact().first_needed(since_us).unwrap_or(0));
    }
    // The times of a lost manifest are unknown, so it expires with the increments that follow it, up to the next base.
    let is_recent = |lost: &u64| {
        let next_base = catalog
            .increments()
            .iter()
            .find(|increment| *lost < increment.number && increment.is_base());
        next_base.is_none_or(|base| since_us <= base.until_us)
    };
    catalog.unread_numbers().filter(is_recent).fold(first, u64::min)
}

//! Replaces the objects that lack the active key, between the steps of the other tasks.
//!
//! Invariants:
//! - A checkpoint changes every reference to an object at once, and nothing else about an increment or a snapshot. Every manifest
//!   therefore has the whole restore window, and a crash costs only the work since the last checkpoint.
//! - Nothing is deleted here. The sweep deletes the replaced objects by its usual rules.
//! - A manifest says that re-encryption is complete only after a sweep has left nothing with another key.

use std::collections::BTreeMap;

use encryption::KeyId;
use object_store::Store;

use super::{Archiver, Progress};
use crate::contents;
use crate::envelope::Object;
use crate::error::ArchiveError;
use crate::format::{Encrypted, Increment, Manifest, ObjectName, Plan, Snapshot, bytes_of};
use crate::keys::{self, Keys};
use crate::objects::{self, read_each, tolerate_loss};
use crate::source::Source;
use crate::sweep::Obstacle;

/// How far the re-encryption of a repository is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EncryptionProgress {
    /// The key that all objects are to have.
    pub active: KeyId,
    /// The size of the objects that lack it and are not deleted yet. It is zero only when re-encryption is complete.
    pub pending_bytes: u64,
    /// What keeps some of them. See also [`Archiver::leased`].
    pub obstacle: Option<Obstacle>,
}

/// The state of [`super::Task::Reencrypt`] for one active key.
#[derive(Default)]
pub(super) struct Reencryption {
    /// The last one is next.
    pub(super) queue: Vec<ObjectName>,
    /// The objects that the next checkpoint is to name, by the random numbers of those that they replace.
    pub(super) replacements: BTreeMap<u64, ObjectName>,
    /// The size of the objects that those replace.
    replacing_bytes: u64,
    checkpoint_bytes: u64,
    /// The size of the outdated objects that the catalog refers to; `None` until they have been counted.
    outdated_bytes: Option<u64>,
    /// The size of the replaced objects that no sweep has deleted yet.
    replaced_bytes: u64,
    /// What the last survey had to leave out, and what the last sweep had to keep.
    skipped: Option<Obstacle>,
    kept: Option<Obstacle>,
    /// Nothing was outdated when the present sweep began.
    pub(super) is_last_sweep: bool,
}

impl Archiver {
    /// `None` while the cluster is not known to be encrypted, or the repository has not been read.
    pub fn encryption_progress(&self) -> Option<EncryptionProgress> {
        let (active, catalog, state) = (self.keys.as_ref()?.active(), self.catalog.as_ref()?, &self.reencryption);
        if catalog.manifest.is_reencrypted && catalog.active_key() == Some(active) {
            return Some(EncryptionProgress {
                active,
                pending_bytes: 0,
                obstacle: None,
            });
        }
        let shared_bytes = match state.kept {
            Some(Obstacle::Share { bytes, .. }) => bytes,
            _ => 0,
        };
        let outdated_bytes = state.outdated_bytes.unwrap_or_else(|| catalog.bytes());
        Some(EncryptionProgress {
            active,
            pending_bytes: (outdated_bytes + state.replaced_bytes).max(shared_bytes).max(1),
            obstacle: state.skipped.clone().or(state.kept.clone()),
        })
    }

    /// Takes the cluster's present keys. Nothing unencrypted is ever added to an encrypted repository.
    pub(super) fn refresh_keys(&mut self, source: &mut dyn Source) -> Result<(), ArchiveError> {
        let keys = source.keys()?;
        if let (None, Some(key)) = (&keys, self.known().active_key()) {
            return Err(ArchiveError::MissingKey(key));
        }
        if keys.as_ref().map(Keys::active) != self.keys.as_ref().map(Keys::active) {
            self.reencryption = Reencryption::default();
        }
        self.keys = keys;
        Ok(())
    }

    /// Whether only a sweep separates the repository from being completely re-encrypted.
    pub(super) fn awaits_last_sweep(&self) -> bool {
        let Some(keys) = self.keys.as_ref().filter(|_| !self.known().manifest.is_reencrypted) else {
            return false;
        };
        let mut in_use = self
            .known()
            .keys_in_use()
            .into_iter()
            .chain(self.uploaded().map(ObjectName::key));
        in_use.all(|key| key == Some(keys.active())) && self.known().manifest.envelopes.len() == 1
    }

    /// A sweep has deleted everything that it has found.
    pub(super) fn finish_sweep(
        &mut self,
        kept: Option<Obstacle>,
        store: &dyn Store,
        source: &mut dyn Source,
    ) -> Result<(), ArchiveError> {
        let state = &mut self.reencryption;
        (state.replaced_bytes, state.kept) = (0, kept);
        if std::mem::take(&mut state.is_last_sweep) && state.kept.is_none() && self.awaits_last_sweep() {
            self.offer(source, None, |manifest| manifest.is_reencrypted = true)?;
            self.commit(store, source)?;
        }
        Ok(())
    }

    pub(super) fn step_reencrypt(
        &mut self,
        store: &dyn Store,
        source: &mut dyn Source,
    ) -> Result<Progress, ArchiveError> {
        let Some(keys) = self.keys.clone().filter(|_| !self.known().manifest.is_reencrypted) else {
            return Ok(Progress::Done);
        };
        let state = &self.reencryption;
        if !state.replacements.is_empty() && (state.queue.is_empty() || state.checkpoint_bytes <= state.replacing_bytes)
        {
            self.write_checkpoint(&keys, store, source)?;
        } else if !state.queue.is_empty() {
            self.replace_next(&keys, store, source)?;
        } else if !self.has_written {
            // A sweep needs a manifest of this process.
            self.offer(source, None, |_| ())?;
            self.commit(store, source)?;
        } else {
            self.survey(&keys, store)?;
            if self.reencryption.queue.is_empty() {
                self.maintenance.is_swept &= self.reencryption.is_last_sweep || !self.awaits_last_sweep();
                return Ok(Progress::Done);
            }
        }
        Ok(Progress::GoesOn)
    }

    /// Queues the outdated objects that can be read, oldest first.
    fn survey(&mut self, keys: &Keys, store: &dyn Store) -> Result<(), ArchiveError> {
        let (catalog, mut outdated, mut references_count) = (self.known(), BTreeMap::new(), 0);
        let mut note = |name: &ObjectName| {
            references_count += 1;
            if name.key() != Some(keys.active()) {
                outdated.insert((name.manifest, name.random), name.clone());
            }
        };
        catalog
            .increments()
            .iter()
            .flat_map(Increment::contents)
            .for_each(&mut note);
        let mut skipped = None;
        for snapshot in catalog.manifest.snapshots.iter().filter(|one| is_outdated(one, keys)) {
            match tolerate_loss(objects::read::<Plan>(store, &snapshot.plan))? {
                Ok(plan) => plan.objects().for_each(&mut note),
                Err(lost) => skipped = Some(lost),
            }
        }
        let outdated_bytes = bytes_of(outdated.values());
        outdated.retain(|_, name| {
            let missing_key = name.key().and_then(|key| keys::find(&keys.all, key).err());
            let fault = catalog.damage.fault(&name.text()).map(|fault| fault.error());
            let error = fault.or(missing_key);
            let is_readable = error.is_none();
            skipped = skipped.take().or(error);
            is_readable
        });
        let state = &mut self.reencryption;
        state.queue = outdated.into_values().rev().collect();
        (state.outdated_bytes, state.skipped) = (Some(outdated_bytes), skipped.map(Obstacle::Unreadable));
        state.checkpoint_bytes = self.limits.checkpoint_interval_bytes(references_count);
        Ok(())
    }

    /// Replaces two full objects, or several small ones, at once.
    fn replace_next(&mut self, keys: &Keys, store: &dyn Store, source: &mut dyn Source) -> Result<(), ArchiveError> {
        let (number, mut batch, mut randoms) = (self.next_number(), Vec::new(), BTreeMap::new());
        for name in self.reencryption.queue.iter().rev().take(self.limits.check_reads_max) {
            if bytes_of(&batch) < 2 * self.limits.object_bytes as u64 {
                randoms.insert(name.random, source.random()?);
                batch.push(name.clone());
            }
        }
        let replace = |name: &ObjectName| {
            contents::reencrypt((store, name, &keys.all), (store, (number, randoms[&name.random]), keys))
        };
        for (name, replaced) in read_each(&batch, replace) {
            match tolerate_loss(replaced)? {
                Ok(mut replacement) => {
                    replacement.encrypted = Some(Encrypted {
                        key: keys.active(),
                        identity: name.identity(),
                    });
                    self.reencryption.replacements.insert(name.random, replacement);
                    self.reencryption.replacing_bytes += name.bytes;
                }
                Err(lost) => self.note_loss(lost, store, source)?,
            }
            self.reencryption.queue.pop();
        }
        Ok(())
    }

    fn note_loss(
        &mut self,
        lost: ArchiveError,
        store: &dyn Store,
        source: &mut dyn Source,
    ) -> Result<(), ArchiveError> {
        // The successor of an archiver that was suspended may have replaced the object.
        if store.get(&Manifest::name(self.next_number()))?.is_some() {
            return Err(self.reopen(store, source));
        }
        self.catalog
            .as_mut()
            .expect("every step begins by reading it")
            .damage
            .add(&[lost]);
        (self.has_unwritten_damage, self.maintenance.is_checked) = (true, false);
        self.note_changed_damage();
        Ok(())
    }

    fn write_checkpoint(
        &mut self,
        keys: &Keys,
        store: &dyn Store,
        source: &mut dyn Source,
    ) -> Result<(), ArchiveError> {
        let (catalog, mut damaged_plans) = (self.known(), Vec::new());
        let Manifest {
            mut increments,
            mut snapshots,
            ..
        } = catalog.manifest.clone();
        let replace = |name: &mut ObjectName| {
            if let Some(replacement) = self.reencryption.replacements.get(&name.random) {
                name.clone_from(replacement);
            }
        };
        increments
            .iter_mut()
            .flat_map(Increment::contents_mut)
            .for_each(replace);
        for snapshot in snapshots.iter_mut().filter(|one| is_outdated(one, keys)) {
            // The survey reports a lost plan, and the sweep keeps whatever it may name.
            let Ok(before) = tolerate_loss(objects::read::<Plan>(store, &snapshot.plan))? else {
                continue;
            };
            let mut plan = before.clone();
            plan.objects_mut().for_each(replace);
            if plan != before {
                let object = objects::write(store, (self.next_number(), source.random()?), &plan.encode())?;
                damaged_plans.extend(catalog.damage.affects(snapshot).then(|| object.clone()));
                *snapshot = Snapshot::of(&snapshot.name, snapshot.at_us, &plan, object);
            }
        }
        self.offer(source, None, |manifest| {
            (manifest.checkpoint, manifest.increments, manifest.snapshots) = (manifest.number, increments, snapshots);
        })?;
        self.has_unwritten_damage |= !damaged_plans.is_empty();
        self.catalog
            .as_mut()
            .expect("every step begins by reading it")
            .damage
            .plans
            .extend(damaged_plans);
        let state = &mut self.reencryption;
        let bytes = std::mem::take(&mut state.replacing_bytes);
        state.outdated_bytes = state.outdated_bytes.map(|outdated| outdated.saturating_sub(bytes));
        state.replaced_bytes += bytes;
        state.replacements.clear();
        self.settle(store, source)
    }
}

fn is_outdated(snapshot: &Snapshot, keys: &Keys) -> bool {
    snapshot.keys.iter().any(|key| *key != Some(keys.active()))
}

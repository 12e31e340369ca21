//! Deletes history and snapshots from a repository to which no backup process writes any more.
//!
//! Invariant: as in a running backup, a manifest first stops referring to an object, and leases and share links postpone its deletion.

use object_store::Store;

use crate::catalog::Catalog;
use crate::damage::Damage;
use crate::envelope::Object;
use crate::error::ArchiveError;
use crate::expiring::{self, SHARES};
use crate::format::{Manifest, ObjectName};
use crate::manifests;
use crate::objects::is_made;
use crate::sweep::{self, Found};

/// The state of a repository after [`prune`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Pruned {
    /// Other history or snapshots remain.
    Partly,
    /// No object remains.
    Completely,
    /// A restore or a share link may still need objects, so the call has to be repeated later.
    Deferred,
}

/// Removes these snapshots if they exist, and optionally all restorable times. An interrupted call can be repeated.
pub fn prune(
    store: &dyn Store,
    snapshots: &[String],
    drops_history: bool,
    now_us: u64,
) -> Result<Pruned, ArchiveError> {
    let mut catalog = Catalog::load(store)?;
    if catalog.manifest.number == 0 {
        return Ok(Pruned::Completely);
    }
    // An unreadable manifest may have snapshots that its predecessor lacks.
    if let Some(lost) = catalog.unread.first() {
        return Err(lost.clone());
    }
    if let Some(manifest) = reduced(&catalog, snapshots, drops_history) {
        if !is_made(store, &Manifest::name(manifest.number), &manifest.encode())? {
            return Err(ArchiveError::Foreign);
        }
        catalog.advance(manifest);
    }
    let garbage = match sweep::look(store, &catalog, &[], now_us)? {
        Found::Lease(_) => return Ok(Pruned::Deferred),
        Found::Garbage { newest_manifest, .. } if catalog.manifest.number < newest_manifest => {
            return Err(ArchiveError::Foreign);
        }
        Found::Garbage { names, .. } => names,
    };
    let is_empty = catalog.increments().is_empty() && catalog.manifest.snapshots.is_empty();
    // The objects of a copy in progress cannot be told from garbage, because they have the numbers of another repository.
    if is_empty || !catalog.manifest.is_of_copies {
        garbage.iter().rev().try_for_each(|name| store.remove(name))?;
    }
    if store
        .list(SHARES)?
        .iter()
        .any(|name| expiring::end_us(name).is_some_and(|end_us| now_us <= end_us))
    {
        return Ok(Pruned::Deferred);
    }
    match is_empty {
        true => erase(store).map(|()| Pruned::Completely),
        false => Ok(Pruned::Partly),
    }
}

/// The next manifest, unless nothing is left to remove.
fn reduced(catalog: &Catalog, snapshots: &[String], drops_history: bool) -> Option<Manifest> {
    let mut manifest = catalog.next_manifest(0, None);
    manifest
        .snapshots
        .retain(|snapshot| !snapshots.contains(&snapshot.name));
    if manifest.is_of_copies {
        let needed = manifest.snapshots.iter().flat_map(|snapshot| &snapshot.keys);
        manifest.envelopes = catalog.envelopes_for(needed.copied().collect());
    }
    let has_history = !catalog.increments().is_empty();
    if drops_history || !has_history {
        manifest.first = manifest.number;
        manifest.increments.clear();
    }
    ((drops_history && has_history) || manifest.snapshots != catalog.manifest.snapshots).then_some(manifest)
}

/// The newest manifest is deleted last, so that a repeated call still finds the repository.
fn erase(store: &dyn Store) -> Result<(), ArchiveError> {
    crate::writer_mark::release(store)?;
    for folder in [ObjectName::FOLDER, Damage::FOLDER, Manifest::FOLDER] {
        let mut names = store.list(folder)?;
        names.retain(|name| manifests::number_of(name).is_some());
        names.sort();
        names.iter().try_for_each(|name| store.remove(name))?;
    }
    Ok(())
}

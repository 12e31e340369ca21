//! Reads all of an archive again, and tries a store before one is begun there.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use object_store::{Creation, Store, StoreError};

use crate::catalog::{Catalog, Span};
use crate::damage::Fault;
use crate::error::ArchiveError;
use crate::format::{Increment, ObjectName, Plan, bytes_of};
use crate::manifests::Newest;
use crate::objects::{self, read_each, tolerate_loss};
use crate::ownership::Ownership;

/// What an archive is good for.
#[derive(Clone, Debug)]
pub struct Verification {
    /// The newest state and all snapshots can be restored, and the damage report already has every fault.
    pub is_sound: bool,
    /// Objects that were read.
    pub objects_count: usize,
    /// Their bytes.
    pub bytes: u64,
    /// Those that are missing or damaged.
    pub faults: Vec<ArchiveError>,
    /// The times that can be had without them.
    pub spans: Vec<Span>,
    /// The snapshots that cannot.
    pub lost_snapshots: Vec<String>,
}

/// Compares every object with its digest, and tells how many bytes of how many are read.
pub fn verify(
    store: &dyn Store,
    catalog: &Catalog,
    tell: &mut dyn FnMut(u64, u64),
) -> Result<Verification, ArchiveError> {
    let mut of_snapshots = Vec::new();
    for snapshot in &catalog.manifest.snapshots {
        let mut names = vec![snapshot.plan.clone()];
        // A lost plan is read again below, and reported there.
        if let Ok(plan) = tolerate_loss(objects::read::<Plan>(store, &snapshot.plan))? {
            names.extend(plan.objects().cloned());
        }
        of_snapshots.push((snapshot.name.clone(), names));
    }
    let named = catalog.increments().iter().flat_map(Increment::objects);
    let named = named.chain(of_snapshots.iter().flat_map(|(_, names)| names));
    let named: BTreeMap<String, ObjectName> = named.map(|name| (name.text(), name.clone())).collect();
    let names: Vec<ObjectName> = named.into_values().collect();
    let (bytes, mut done) = (bytes_of(&names), 0u64);
    let (mut faults, mut lost) = (catalog.unread.clone(), BTreeSet::new());
    for (name, read) in read_each(&names, |name| objects::content(store, name).map(drop)) {
        if let Err(error) = tolerate_loss(read)? {
            faults.push(error);
            lost.insert(name.text());
        }
        done = done.saturating_add(name.bytes);
        tell(done, bytes);
    }
    let is_lost = |name: &ObjectName| lost.contains(&name.text());
    let is_reported = |fault: Fault| catalog.damage.fault(&fault.name).is_some();
    let mut confirmed = catalog.clone();
    confirmed.damage.faults.retain(|fault| lost.contains(&fault.name));
    let left = confirmed.without(|increment| increment.objects().any(is_lost));
    of_snapshots.retain(|(_, names)| names.iter().any(is_lost));
    Ok(Verification {
        is_sound: faults.iter().filter_map(Fault::of).all(is_reported)
            && of_snapshots.is_empty()
            && !confirmed.needs_base(),
        objects_count: names.len(),
        bytes,
        faults,
        spans: left.spans(),
        lost_snapshots: of_snapshots.into_iter().map(|(name, _)| name).collect(),
    })
}

/// Refuses a store that holds the repository of another directory. It only reads.
pub fn require_own(store: &dyn Store, ownership: &Ownership) -> Result<(), ArchiveError> {
    Catalog::load_own(store, Newest::listed(store, ownership)?, ownership).map(drop)
}

/// Whether a directory may write its archive here. The answer says why objects cannot be removed, if so:
/// an archive can do without, but grows.
pub fn probe(store: &dyn Store, ownership: &Ownership, random: u64) -> Result<Option<StoreError>, ArchiveError> {
    require_own(store, ownership)?;
    let name = format!("{}/{:012}-{random:016x}", ObjectName::FOLDER, 0);
    store.create(&name, &Bytes::from("first"))?;
    let second = store.create(&name, &Bytes::from("second"))?;
    let kept = store.remove(&name).err();
    match second {
        Creation::Exists => Ok(kept),
        Creation::Made => Err(ArchiveError::Overwrites),
    }
}

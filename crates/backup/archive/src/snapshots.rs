//! Snapshots on their way to other stores and other people.

use object_store::{Links, Patience, Patient, Route, Store};

use crate::catalog::Catalog;
use crate::envelope::Object;
use crate::error::ArchiveError;
use crate::expiring::{self, SHARES};
use crate::format::{Manifest, Plan, Share, Snapshot};
use crate::keys::{Keys, WrappedKeys};
use crate::objects::{self, damaged, decode, is_made, present};
use crate::plan_writer::{COPY_NUMBER, PlanWriter};

/// Snapshots of one archive: every manifest names all of them.
pub const SNAPSHOTS_MAX: usize = 256;

/// Refuses a name that an additional snapshot cannot have.
pub fn require_room(catalog: &Catalog, name: &str) -> Result<(), ArchiveError> {
    if catalog.snapshot(name).is_ok() {
        return Err(ArchiveError::SnapshotExists(name.to_owned()));
    }
    match catalog.manifest.snapshots.len() < SNAPSHOTS_MAX {
        true => Ok(()),
        false => Err(ArchiveError::TooManySnapshots(SNAPSHOTS_MAX)),
    }
}

/// Refuses a repository that cannot take a copy of this snapshot.
pub fn require_destination(catalog: &Catalog, snapshot: &Snapshot) -> Result<(), ArchiveError> {
    if let Some(lost) = catalog.unread.first() {
        return Err(lost.clone());
    }
    if 0 < catalog.manifest.number && !catalog.manifest.is_of_copies {
        return Err(ArchiveError::Foreign);
    }
    match catalog
        .snapshot(&snapshot.name)
        .is_ok_and(|copy| copy.at_us == snapshot.at_us)
    {
        true => Ok(()),
        false => require_room(catalog, &snapshot.name),
    }
}

/// Adds a copy of a snapshot to a store that is empty or has only such copies. `write` provides its contents, which are encrypted with
/// `keys`. A repeated call with the same keys resumes the copy.
pub fn copy_snapshot<E: From<ArchiveError>>(
    snapshot: &Snapshot,
    (to, keys): (&dyn Store, Option<&Keys>),
    write: impl FnOnce(PlanWriter<'_>) -> Result<Plan, E>,
) -> Result<Snapshot, E> {
    let is_same = |copy: &Snapshot| copy.plan.manifest == COPY_NUMBER && copy.keys == [keys.map(Keys::active)].into();
    let envelopes = Vec::from_iter(keys.map(|keys| keys.envelope.clone()));
    let (mut catalog, is_listed) = begin_copy(to, snapshot, &envelopes, is_same)?;
    if !is_listed {
        let plan = write(PlanWriter::of_copy(to, keys)?)?;
        let content = plan.encode();
        let object = objects::write(to, (COPY_NUMBER, objects::number_of(&content)), &content)?;
        let copy = Snapshot::of(&snapshot.name, snapshot.at_us, &plan, object);
        add(to, &mut catalog, Some(copy), Vec::new())?;
    }
    Ok(catalog.snapshot(&snapshot.name)?.clone())
}

/// Stores the envelopes. Returns the destination's catalog, and whether it has the copy already.
fn begin_copy(
    to: &dyn Store,
    snapshot: &Snapshot,
    envelopes: &[WrappedKeys],
    is_same: impl Fn(&Snapshot) -> bool,
) -> Result<(Catalog, bool), ArchiveError> {
    let mut catalog = Catalog::load(to)?;
    require_destination(&catalog, snapshot)?;
    if catalog.snapshot(&snapshot.name).is_ok_and(is_same) {
        return Ok((catalog, true));
    }
    require_room(&catalog, &snapshot.name)?;
    let mut envelopes = envelopes.to_vec();
    envelopes.retain(|envelope| !catalog.manifest.envelopes.contains(envelope));
    // A manifest precedes any object, so that no cluster takes the store for its own and sweeps it.
    if catalog.manifest.number == 0 || !envelopes.is_empty() {
        add(to, &mut catalog, None, envelopes)?;
    }
    Ok((catalog, false))
}

fn add(
    store: &dyn Store,
    catalog: &mut Catalog,
    snapshot: Option<Snapshot>,
    envelopes: Vec<WrappedKeys>,
) -> Result<(), ArchiveError> {
    let mut manifest = catalog.next_manifest(0, None);
    manifest.is_of_copies = true;
    manifest.snapshots.extend(snapshot);
    manifest.envelopes.extend(envelopes);
    if !is_made(store, &Manifest::name(manifest.number), &manifest.encode())? {
        return Err(ArchiveError::Foreign);
    }
    catalog.advance(manifest);
    Ok(())
}

/// One URL that gives a plan's objects to anybody for so many seconds from `now_seconds` on. Encrypted ones also need their master key.
pub fn share_plan(
    store: &dyn Store,
    plan: Plan,
    (now_seconds, seconds): (u64, u64),
    random: u64,
) -> Result<String, ArchiveError> {
    let name = expiring::name(SHARES, now_seconds + seconds, random);
    let link = store.link(&name, seconds).ok_or(ArchiveError::NoLinks)?;
    let links: Option<Vec<String>> = plan.objects().map(|name| store.link(&name.text(), seconds)).collect();
    let links = links.ok_or(ArchiveError::NoLinks)?;
    let catalog = Catalog::load(store)?;
    // A rotation that has begun since the objects were written might complete without waiting for this share.
    if !catalog.manifest.is_of_copies && plan.keys() != [catalog.active_key()].into() {
        return Err(ArchiveError::Reencrypted);
    }
    let envelopes = catalog.envelopes_for(plan.keys());
    match is_made(store, &name, &Share { plan, links, envelopes }.encode())? {
        true => Ok(link),
        false => Err(damaged(&name, "it has other content than was written")),
    }
}

/// The share behind such a URL, and a store that has its objects.
pub fn open_share(link: &str, route: Route<'_>, patience: Patience) -> Result<(Share, Box<dyn Store>), ArchiveError> {
    const NAME: &str = "the snapshot";
    let first = Patient::new(Links::new(NAME, link, route)?, patience);
    let share: Share = decode(NAME, present(&first, NAME)?)?;
    let mut store = Links::new(NAME, link, route)?;
    for (name, link) in share.plan.objects().zip(&share.links) {
        store.add(name.text(), link.clone())?;
    }
    Ok((share, Box::new(Patient::new(store, patience))))
}

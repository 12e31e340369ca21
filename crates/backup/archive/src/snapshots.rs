//! Snapshots on their way to other stores and other people.

use std::collections::BTreeSet;

use object_store::{Links, Patience, Patient, Route, Store};

use crate::catalog::Catalog;
use crate::envelope::Object;
use crate::error::ArchiveError;
use crate::expiring::{self, SHARES};
use crate::format::{Manifest, ObjectName, Plan, Share, Snapshot};
use crate::objects::{self, damaged, decode, is_made, present, read_each};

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
    match catalog.manifest.snapshots.contains(snapshot) {
        true => Ok(()),
        false => require_room(catalog, &snapshot.name),
    }
}

/// Copies a snapshot into a store that is empty or has only such copies, and tells the bytes that are there. Objects that an
/// earlier attempt or another snapshot brought are compared, not sent again.
pub fn copy_snapshot(
    from: &dyn Store,
    snapshot: &Snapshot,
    to: &dyn Store,
    tell: &mut dyn FnMut(u64),
) -> Result<(), ArchiveError> {
    let plan: Plan = objects::read(from, &snapshot.plan)?;
    let mut catalog = Catalog::load(to)?;
    require_destination(&catalog, snapshot)?;
    let is_listed = catalog.manifest.snapshots.contains(snapshot);
    if catalog.manifest.number == 0 {
        // Before any object: no cluster may take the store for its own, and sweep it.
        add(to, &mut catalog, None)?;
    }
    let there: BTreeSet<String> = to.list(ObjectName::FOLDER)?.into_iter().collect();
    let copy = |name: &ObjectName| match there.contains(&name.text()) {
        true => objects::content(to, name).map(drop),
        false => objects::write(to, (name.manifest, name.random), &objects::content(from, name)?).map(drop),
    };
    let (names, mut bytes): (Vec<ObjectName>, u64) = (plan.objects().chain([&snapshot.plan]).cloned().collect(), 0);
    for (name, copied) in read_each(&names, copy) {
        copied?;
        bytes = name.bytes.saturating_add(bytes);
        tell(bytes);
    }
    match is_listed {
        true => Ok(()),
        false => add(to, &mut catalog, Some(snapshot.clone())),
    }
}

fn add(store: &dyn Store, catalog: &mut Catalog, snapshot: Option<Snapshot>) -> Result<(), ArchiveError> {
    let mut manifest = catalog.next_manifest(0, None);
    manifest.is_of_copies = true;
    manifest.snapshots.extend(snapshot);
    if !is_made(store, &Manifest::name(manifest.number), &manifest.encode())? {
        return Err(ArchiveError::Foreign);
    }
    catalog.advance(manifest);
    Ok(())
}

/// One URL that gives a snapshot to anybody for so many seconds from `now_seconds` on.
pub fn share_snapshot(
    store: &dyn Store,
    snapshot: &Snapshot,
    (now_seconds, seconds): (u64, u64),
    random: u64,
) -> Result<String, ArchiveError> {
    let name = expiring::name(SHARES, now_seconds + seconds, random);
    let link = store.link(&name, seconds).ok_or(ArchiveError::NoLinks)?;
    let plan: Plan = objects::read(store, &snapshot.plan)?;
    let links: Option<Vec<String>> = plan.objects().map(|name| store.link(&name.text(), seconds)).collect();
    let links = links.ok_or(ArchiveError::NoLinks)?;
    match is_made(store, &name, &Share { plan, links }.encode())? {
        true => Ok(link),
        false => Err(damaged(&name, "it has other content than was written")),
    }
}

/// The plan behind such a URL, and a store that has its objects.
pub fn open_share(link: &str, route: Route<'_>, patience: Patience) -> Result<(Plan, Box<dyn Store>), ArchiveError> {
    const NAME: &str = "the snapshot";
    let first = Patient::new(Links::new(NAME, link, route)?, patience);
    let Share { plan, links } = decode(NAME, present(&first, NAME)?)?;
    let mut store = Links::new(NAME, link, route)?;
    for (name, link) in plan.objects().zip(links) {
        store.add(name.text(), link)?;
    }
    Ok((plan, Box::new(Patient::new(store, patience))))
}

//! Snapshots on their way to other stores and other people.

use std::collections::BTreeSet;

use encryption::DataKey;
use object_store::{Links, Patience, Patient, Route, Store};

use crate::catalog::Catalog;
use crate::contents;
use crate::envelope::Object;
use crate::error::ArchiveError;
use crate::expiring::{self, SHARES};
use crate::format::{Manifest, ObjectName, Plan, Share, Snapshot};
use crate::keys::{Keys, WrappedKeys};
use crate::objects::{self, damaged, decode, is_made, present, read_each};
use crate::replacements::Replacements;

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

/// The snapshot, unless passing it on would disclose unencrypted data of an encrypted cluster.
pub fn transferable_snapshot<'a>(catalog: &'a Catalog, name: &str) -> Result<&'a Snapshot, ArchiveError> {
    let snapshot = catalog.snapshot(name)?;
    match catalog.active_key().is_some() && snapshot.keys.contains(&None) {
        true => Err(ArchiveError::NotYetEncrypted(name.to_owned())),
        false => Ok(snapshot),
    }
}

/// Copies a snapshot and its key envelopes unchanged into a store that is empty or has only such copies, and tells the bytes that
/// are there. Objects that an earlier attempt or another snapshot brought are compared, not sent again.
pub fn copy_snapshot(
    from: &dyn Store,
    name: &str,
    to: &dyn Store,
    tell: &mut dyn FnMut(u64),
) -> Result<(), ArchiveError> {
    loop {
        let source = Catalog::load(from)?;
        let snapshot = transferable_snapshot(&source, name)?;
        match copy_objects(from, snapshot, &source.envelopes_for(snapshot.keys.clone()), to, tell) {
            Err(ArchiveError::Missing(_)) if was_reencrypted(from, snapshot)? => {}
            copied => return copied,
        }
    }
}

fn was_reencrypted(store: &dyn Store, snapshot: &Snapshot) -> Result<bool, ArchiveError> {
    let catalog = Catalog::load(store)?;
    Ok(catalog
        .snapshot(&snapshot.name)
        .is_ok_and(|now| now.at_us == snapshot.at_us && now.plan != snapshot.plan))
}

fn copy_objects(
    from: &dyn Store,
    snapshot: &Snapshot,
    envelopes: &[WrappedKeys],
    to: &dyn Store,
    tell: &mut dyn FnMut(u64),
) -> Result<(), ArchiveError> {
    let plan: Plan = objects::read(from, &snapshot.plan)?;
    let (mut catalog, is_listed) = begin_copy(to, snapshot, envelopes, |copy| copy == snapshot)?;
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
        false => add(to, &mut catalog, Some(snapshot.clone()), Vec::new()),
    }
}

/// Like [`copy_snapshot`], but reads the snapshot's plan with the `readable` keys and writes it with `keys`. The destination gets
/// no key of the source. A repeated call with the same keys resumes the copy.
pub fn reencrypt_snapshot(
    (from, readable): (&dyn Store, &[DataKey]),
    (snapshot, mut plan): (&Snapshot, Plan),
    (to, keys): (&dyn Store, &Keys),
    tell: &mut dyn FnMut(u64),
) -> Result<(), ArchiveError> {
    let is_same = |copy: &Snapshot| copy.keys == [Some(keys.active())].into();
    let (mut catalog, is_listed) = begin_copy(to, snapshot, std::slice::from_ref(&keys.envelope), is_same)?;
    if is_listed {
        return Ok(());
    }
    let derived = |from: &[u8]| {
        let digest = objects::digest(&[&keys.active().bytes(), from].concat());
        u64::from_le_bytes(*digest.first_chunk().expect("a digest has 32 bytes"))
    };
    let there: BTreeSet<String> = to.list(ObjectName::FOLDER)?.into_iter().collect();
    let (names, replacements) = (Vec::from_iter(plan.objects().cloned()), Replacements::of(&plan));
    let copy = |name: &ObjectName| {
        let random = derived(&name.identity().to_le_bytes());
        let target = (to, (name.manifest, random), keys);
        if there.contains(&ObjectName::text_of(name.manifest, random)) {
            return contents::recover_reference(name, target);
        }
        match replacements.read(from, name, |name| contents::reencrypt((from, name, readable), target)) {
            // An earlier attempt has written the object with other salts, and the listing did not have it yet.
            Err(error @ ArchiveError::Damaged { .. }) => contents::recover_reference(name, target).or(Err(error)),
            copied => copied,
        }
    };
    let mut bytes = 0;
    for (reference, (name, copied)) in plan.objects_mut().zip(read_each(&names, copy)) {
        *reference = copied?;
        bytes = name.bytes.saturating_add(bytes);
        tell(bytes);
    }
    let content = plan.encode();
    let object = objects::write(to, (snapshot.plan.manifest, derived(&content)), &content)?;
    add(
        to,
        &mut catalog,
        Some(Snapshot::of(&snapshot.name, snapshot.at_us, &plan, object)),
        Vec::new(),
    )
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

/// One URL that gives a snapshot to anybody for so many seconds from `now_seconds` on. An encrypted one also needs its master key.
pub fn share_snapshot(
    store: &dyn Store,
    snapshot: &str,
    (now_seconds, seconds): (u64, u64),
    random: u64,
) -> Result<String, ArchiveError> {
    let catalog = Catalog::load(store)?;
    let snapshot = transferable_snapshot(&catalog, snapshot)?;
    let name = expiring::name(SHARES, now_seconds + seconds, random);
    let link = store.link(&name, seconds).ok_or(ArchiveError::NoLinks)?;
    let plan: Plan = objects::read(store, &snapshot.plan)?;
    let links: Option<Vec<String>> = plan.objects().map(|name| store.link(&name.text(), seconds)).collect();
    let links = links.ok_or(ArchiveError::NoLinks)?;
    let envelopes = catalog.envelopes_for(plan.keys());
    if !is_made(store, &name, &Share { plan, links, envelopes }.encode())? {
        return Err(damaged(&name, "it has other content than was written"));
    }
    // A sweep that has not seen the share may be deleting the replaced objects.
    if was_reencrypted(store, snapshot)? {
        store.remove(&name)?;
        return Err(ArchiveError::Reencrypted);
    }
    Ok(link)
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

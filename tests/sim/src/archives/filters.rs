//! Rules of the archiver that are broken on purpose. Each is a filter between the archiver that ships and its world.

use std::collections::{BTreeMap, BTreeSet};

use archive::{
    ArchiveError, Catalog, Keys, Left, Look, Manifest, Object, ObjectName, Ownership, Plan, Settings, Source, Task,
    read,
};
use bytes::Bytes;
use object_store::{Creation, Store, StoreError};
use units::{GroupId, Lsn, Position};
use wire_format::log::Flushes;
use wire_format::message::{VersionCursor, Versions};

use super::store::SimulatedStore;
use super::volume::Volume;
use super::world::World;
use crate::Broken;

/// Has the archiver take a step.
pub(super) fn step(world: &mut World, task: Task, broken: Option<Broken>) -> Result<(), ArchiveError> {
    let (archiver, store, volume) = (&mut world.archiver, &world.store, &mut world.volume);
    let stepped = match broken {
        Some(Broken::FloorPassesArchive) => archiver.step(task, store, &mut SilentGcHorizon(volume)),
        Some(broken @ (Broken::RemovedBeforeManifest | Broken::LeaseIgnored)) => {
            archiver.step(task, &Careless { store, broken }, volume)
        }
        _ => archiver.step(task, store, volume),
    };
    stepped.map(drop)
}

/// Runs the scans that the archiver has asked for.
pub(super) fn scan(world: &mut World, broken: Option<Broken>) {
    let store = &world.store;
    for scan in world.archiver.take_scans() {
        match broken {
            Some(broken) => scan.run(&Careless { store, broken }),
            None => scan.run(store),
        }
    }
}

/// A volume whose answers never tell that its floor has moved.
struct SilentGcHorizon<'a>(&'a mut Volume);

impl Source for SilentGcHorizon<'_> {
    fn look(&mut self) -> Result<Look, ArchiveError> {
        let floor = Lsn::ZERO;
        self.0.look().map(|look| Look { floor, ..look })
    }

    fn left(&mut self) -> Result<Vec<Left>, ArchiveError> {
        self.0.left()
    }

    fn look_back(&mut self, left: &Left) -> Result<Look, ArchiveError> {
        let floor = Lsn::ZERO;
        self.0.look_back(left).map(|look| Look { floor, ..look })
    }

    fn flushes(&mut self, after: Lsn, through: Position) -> Result<Flushes, ArchiveError> {
        let (flushes, floor) = (self.0.flushes(after, through)?, Lsn::ZERO);
        Ok(Flushes { floor, ..flushes })
    }

    fn versions(
        &mut self,
        group: GroupId,
        between: (Position, Position),
        from: &VersionCursor,
    ) -> Result<Versions, ArchiveError> {
        let (versions, floor) = (self.0.versions(group, between, from)?, Position::ZERO);
        Ok(Versions { floor, ..versions })
    }

    fn now_us(&self) -> u64 {
        self.0.now_us()
    }

    fn random(&mut self) -> Result<u64, ArchiveError> {
        self.0.random()
    }

    fn ends(&mut self, cut: Lsn) -> Result<BTreeMap<GroupId, Lsn>, ArchiveError> {
        self.0.ends(cut)
    }

    fn log_needed_from(&self, cut: Lsn) -> Lsn {
        self.0.log_needed_from(cut)
    }

    fn hold(&mut self, position: Position) -> Result<(), ArchiveError> {
        self.0.hold(position)
    }

    fn settings(&mut self) -> Result<Settings, ArchiveError> {
        self.0.settings()
    }

    fn keys(&mut self) -> Result<Option<Keys>, ArchiveError> {
        self.0.keys()
    }

    fn ownership(&mut self) -> Result<Ownership, ArchiveError> {
        self.0.ownership()
    }

    fn keep_ownership(&mut self, ownership: &Ownership) -> Result<(), ArchiveError> {
        self.0.keep_ownership(ownership)
    }
}

/// The store as an archiver treats it that removes too early.
struct Careless<'a> {
    store: &'a SimulatedStore,
    broken: Broken,
}

impl Careless<'_> {
    /// The objects that only the increments below the manifest's first name.
    fn given_up(&self, manifest: &Manifest) -> Result<BTreeSet<String>, ArchiveError> {
        let catalog = Catalog::load(&self.store.as_it_is())?;
        let old = catalog
            .increments()
            .iter()
            .filter(|increment| increment.number < manifest.first);
        let mut names: BTreeSet<String> = old
            .flat_map(|increment| &increment.data)
            .map(ObjectName::text)
            .collect();
        for snapshot in &manifest.snapshots {
            let plan: Plan = read(&self.store.as_it_is(), &snapshot.plan)?;
            names.retain(|name| !plan.objects().any(|kept| kept.text() == *name));
        }
        Ok(names)
    }
}

impl Store for Careless<'_> {
    fn create(&self, name: &str, content: &Bytes) -> Result<Creation, StoreError> {
        if self.broken == Broken::RemovedBeforeManifest
            && self.store.as_it_is().get(name)?.is_none()
            && let Ok(manifest) = Manifest::decode(content.clone())
        {
            // No harm comes of it if the manifest is made now.
            let (given_up, mut contents) = (self.given_up(&manifest).unwrap_or_default(), self.store.contents());
            contents.objects.retain(|name, _| !given_up.contains(name));
            contents.has_removed = true;
        }
        self.store.create(name, content)
    }

    fn get(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
        self.store.get(name)
    }

    fn list(&self, folder: &str) -> Result<Vec<String>, StoreError> {
        match (self.broken, folder) {
            (Broken::LeaseIgnored, "leases") => Ok(Vec::new()),
            _ => self.store.list(folder),
        }
    }

    fn remove(&self, name: &str) -> Result<(), StoreError> {
        self.store.remove(name)
    }
}

//! A volume, its archiver and their store, and what must be true of them.

use archive::{
    ArchiveError, Archiver, Catalog, Cuts, Increment, Limits, Manifest, Object, ObjectName, Plan, Progress, Scope,
    Task, Wanted,
};

use super::store::SimulatedStore;
use super::volume::Volume;
use crate::checker::Violation;
use crate::outcome::Promise;

/// The time of which every moment is to be restorable.
pub(super) const KEEP_US: u64 = 40_000_000;
pub(super) const TASKS: [Task; 3] = [Task::Increment, Task::Consolidate, Task::Sweep];
/// So small that a short history has every level, and increments of several objects.
pub(super) const SMALL: Limits = Limits {
    increments_per_level: 2,
    generation_bytes_min: 2 << 10,
    object_bytes: 64,
    cuts_max: 12,
    check_bytes: 64 << 10,
    // With several threads, a seed would not decide which read fails.
    check_reads_max: 1,
    checkpoint_bytes: 1 << 10,
    pause_us_max: u64::MAX,
};

pub(super) struct World {
    pub(super) volume: Volume,
    pub(super) store: SimulatedStore,
    pub(super) archiver: Archiver,
    limits: Limits,
}

fn inexact(error: ArchiveError) -> Violation {
    Promise::ArchivesAreExact.broken(error.to_string())
}

impl World {
    /// With a first copy.
    pub(super) fn with_limits(seed: u64, keep_us: u64, limits: Limits) -> World {
        let mut world = World {
            volume: Volume::new(seed),
            store: SimulatedStore::new(!seed),
            archiver: Archiver::new(keep_us, limits),
            limits,
        };
        world.finish(Task::Increment).expect("nothing fails yet");
        world
    }

    /// The archiver's process ends, and another one begins.
    pub(super) fn restart(&mut self, keep_us: u64) {
        self.archiver = Archiver::new(keep_us, self.limits);
    }

    pub(super) fn finish(&mut self, task: Task) -> Result<(), ArchiveError> {
        while self.archiver.step(task, &self.store, &mut self.volume)? != Progress::Done {
            self.archiver
                .take_scans()
                .into_iter()
                .for_each(|scan| scan.run(&self.store));
        }
        Ok(())
    }

    /// Re-encrypts and sweeps as far as possible, and returns whether the archiver reports nothing pending.
    pub(super) fn reencrypt(&mut self) -> Result<bool, ArchiveError> {
        self.finish(Task::Reencrypt)?;
        self.finish(Task::Sweep)?;
        Ok(self.is_reencrypted())
    }

    pub(super) fn is_reencrypted(&self) -> bool {
        let active = self.volume.data_keys.last().map(|key| key.id());
        let progress = self.archiver.encryption_progress();
        progress.is_some_and(|progress| progress.pending_bytes == 0 && Some(progress.active) == active)
    }

    /// No object in the store has user data or an envelope that a former key opens.
    pub(super) fn check_reencrypted(&self) -> Result<(), Violation> {
        let active = self.volume.data_keys.last().expect("the volume is encrypted").id();
        for (name, content) in &self.store.contents().objects {
            let is_current = match Manifest::decode(content.clone()) {
                Ok(manifest) => manifest.envelopes.iter().map(|one| one.keys[0]).eq([active]),
                Err(_) if !name.starts_with("data/") || [Cuts::KIND, Plan::KIND].contains(&content[8]) => true,
                Err(_) => content[10..].starts_with(&active.bytes()),
            };
            if !is_current {
                return Err(Promise::ArchivesCatchUp.broken(format!("{name} lacks the active key")));
            }
        }
        Ok(())
    }

    /// A routine check, and a full read of every object that the store has.
    pub(super) fn find_all_damage(&mut self) -> Result<(), ArchiveError> {
        self.finish(Task::Check)?;
        let names = self.store.contents().objects.keys().cloned().collect();
        self.archiver.request_verification(Scope::Objects(names));
        self.finish(Task::Verify)
    }

    /// A restore gets every time and every snapshot that the archiver reports as restorable.
    pub(super) fn check_claims(&self) -> Result<(), Violation> {
        let (catalog, store) = (self.read()?, self.store.as_it_is());
        let claimed = self.archiver.catalog().expect("the last step has succeeded");
        for span in claimed.spans() {
            let times = self.volume.flushes.iter().map(|flush| flush.cut.at_us);
            let within = times.filter(|at_us| (span.from_us..span.until_us).contains(at_us));
            for at_us in within.step_by(5).chain([span.from_us, span.until_us]) {
                if !self.check_time(&catalog, at_us)? {
                    return Err(Promise::ArchivesAreExact.broken(format!("{at_us} is claimed but refused")));
                }
            }
        }
        for snapshot in claimed
            .manifest
            .snapshots
            .iter()
            .filter(|one| !claimed.damage.affects(one))
        {
            let plan = catalog.plan(&store, &Wanted::Snapshot(snapshot.name.clone()));
            self.volume.check(&store, &plan.map_err(inexact)?)?;
        }
        Ok(())
    }

    /// A restore of the newest state gets every commit.
    pub(super) fn check_newest(&self) -> Result<(), Violation> {
        let plan = self
            .read()?
            .plan(&self.store.as_it_is(), &Wanted::Newest)
            .map_err(inexact)?;
        match plan.cut.position == self.volume.end() {
            true => self.volume.check(&self.store.as_it_is(), &plan),
            false => Err(Promise::ArchivesCatchUp.broken(format!("it ends at {}", plan.cut.position))),
        }
    }

    /// A few flushes, and the increment that has them.
    pub(super) fn write_increment(&mut self) -> Result<(), ArchiveError> {
        (0..3).for_each(|_| self.volume.write());
        self.finish(Task::Increment)
    }

    /// What a new reader finds.
    pub(super) fn read(&self) -> Result<Catalog, Violation> {
        Catalog::load(&self.store.as_it_is()).map_err(inexact)
    }

    /// The archive gives exactly what users saw at that time, or says that it does not have it.
    pub(super) fn check_time(&self, catalog: &Catalog, at_us: u64) -> Result<bool, Violation> {
        let plan = match catalog.plan(&self.store.as_it_is(), &Wanted::Time(at_us)) {
            Err(ArchiveError::NotThen { .. }) => return Ok(false),
            plan => plan.map_err(inexact)?,
        };
        let seen = self.volume.flushes.iter().rfind(|flush| flush.cut.at_us <= at_us);
        if seen.is_none_or(|flush| flush.cut != plan.cut) {
            let what = format!("at {at_us} users saw another state than {:?}", plan.cut);
            return Err(Promise::ArchivesAreExact.broken(what));
        }
        self.volume.check(&self.store.as_it_is(), &plan).map(|()| true)
    }

    /// The store has every object that its newest manifest names.
    pub(super) fn check_named(&self) -> Result<(), Violation> {
        let (catalog, contents) = (self.read()?, self.store.contents());
        let mut names = catalog
            .increments()
            .iter()
            .flat_map(Increment::objects)
            .map(ObjectName::text);
        match names.find(|name| !contents.objects.contains_key(name)) {
            Some(name) => Err(Promise::NamedObjectsStay.broken(format!("a manifest names {name}, which has gone"))),
            None => Ok(()),
        }
    }

    /// Some times, every snapshot and the newest state are right.
    pub(super) fn check(&mut self) -> Result<Catalog, Violation> {
        let catalog = self.read()?;
        if !catalog.unread.is_empty() || !catalog.damage.faults.is_empty() {
            return Err(Promise::NamedObjectsStay.broken(catalog.first_loss().to_string()));
        }
        let is_wrapped = |key: &_| {
            catalog
                .manifest
                .envelopes
                .iter()
                .any(|envelope| envelope.keys.contains(key))
        };
        if !catalog.keys_in_use().iter().flatten().all(is_wrapped) {
            return Err(Promise::NamedObjectsStay.broken("a key is in no envelope".to_owned()));
        }
        for _ in 0..8 {
            let at_us = self.volume.now_us - self.volume.random.below(2 * KEEP_US);
            self.check_time(&catalog, at_us)?;
        }
        let (snapshots, store) = (catalog.manifest.snapshots.iter(), self.store.as_it_is());
        let snapshots = snapshots.map(|snapshot| Wanted::Snapshot(snapshot.name.clone()));
        for wanted in snapshots.chain([Wanted::Newest]) {
            let plan = catalog.plan(&store, &wanted).map_err(inexact)?;
            self.volume.check(&store, &plan)?;
        }
        Ok(catalog)
    }
}

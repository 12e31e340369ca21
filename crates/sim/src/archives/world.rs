//! A volume, its archiver and their store, and what must be true of them.

use archive::{ArchiveError, Archiver, Catalog, Limits, ObjectName, Progress, Round, Task, Wanted};

use super::store::SimulatedStore;
use super::volume::Volume;
use crate::checker::Violation;
use crate::outcome::Promise;

/// The time of which every moment is to be restorable.
pub(super) const KEEP_US: u64 = 40_000_000;
pub(super) const TASKS: [Task; 3] = [Task::Round, Task::Beside, Task::Sweep];
/// So small that a short history has every level, and rounds of several objects.
pub(super) const SMALL: Limits = Limits {
    rounds_per_level: 2,
    generation_bytes_min: 2 << 10,
    object_bytes: 64,
    cuts_max: 12,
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
            archiver: Archiver::with_limits(keep_us, limits),
            limits,
        };
        world.finish(Task::Round).expect("nothing fails yet");
        world
    }

    /// The archiver's process ends, and another one begins.
    pub(super) fn restart(&mut self, keep_us: u64) {
        self.archiver = Archiver::with_limits(keep_us, self.limits);
    }

    pub(super) fn finish(&mut self, task: Task) -> Result<(), ArchiveError> {
        while self.archiver.step(task, &self.store, &mut self.volume)? == Progress::GoesOn {}
        Ok(())
    }

    /// A few flushes, and the round that has them.
    pub(super) fn write_round(&mut self) -> Result<(), ArchiveError> {
        (0..3).for_each(|_| self.volume.write());
        self.finish(Task::Round)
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

    /// The store has every object that its newest list names.
    pub(super) fn check_named(&self) -> Result<(), Violation> {
        let (catalog, contents) = (self.read()?, self.store.contents());
        let mut names = catalog.rounds().iter().flat_map(Round::objects).map(ObjectName::text);
        match names.find(|name| !contents.objects.contains_key(name)) {
            Some(name) => Err(Promise::NamedObjectsStay.broken(format!("a list names {name}, which has gone"))),
            None => Ok(()),
        }
    }

    /// Some times, every snapshot and the newest state are right.
    pub(super) fn check(&mut self) -> Result<Catalog, Violation> {
        let catalog = self.read()?;
        if let Some(lost) = catalog.unread.first() {
            return Err(Promise::NamedObjectsStay.broken(lost.to_string()));
        }
        for _ in 0..8 {
            let at_us = self.volume.now_us - self.volume.random.below(2 * KEEP_US);
            self.check_time(&catalog, at_us)?;
        }
        let (snapshots, store) = (catalog.list.snapshots.iter(), self.store.as_it_is());
        let snapshots = snapshots.map(|snapshot| Wanted::Snapshot(snapshot.name.clone()));
        for wanted in snapshots.chain([Wanted::Newest]) {
            let plan = catalog.plan(&store, &wanted).map_err(inexact)?;
            self.volume.check(&store, &plan)?;
        }
        Ok(catalog)
    }
}

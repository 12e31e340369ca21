//! Mistakes that the histories have to find. Each is a filter between the archiver that ships and its world.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use object_store::{Creation, Store, StoreError};
use units::{GroupId, Lsn, Position};
use wire_format::log::Flushes;
use wire_format::message::{VersionCursor, Versions};

use super::store::SimulatedStore;
use super::volume::Volume;
use super::{Step, history_with};
use crate::*;

/// A volume whose answers never tell that its floor has moved.
struct SilentFloor<'a>(&'a mut Volume);

impl Source for SilentFloor<'_> {
    fn look(&mut self) -> Result<Look, ArchiveError> {
        let floor = Lsn::ZERO;
        self.0.look().map(|look| Look { floor, ..look })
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

    fn tokens(&mut self) -> Result<Vec<u64>, ArchiveError> {
        self.0.tokens()
    }

    fn keep_tokens(&mut self, tokens: &[u64]) -> Result<(), ArchiveError> {
        self.0.keep_tokens(tokens)
    }
}

/// A store that removes the versions of the rounds that a list gives up, as it takes that list.
struct Sweeping<'a> {
    store: &'a SimulatedStore,
    /// It does not wait until the list is there.
    is_hasty: bool,
}

impl Sweeping<'_> {
    /// The objects that only the rounds below the list's first name.
    fn given_up(&self, list: &List) -> Result<BTreeSet<String>, ArchiveError> {
        let catalog = Catalog::load(self.store)?;
        let old = catalog.rounds().iter().filter(|round| round.number < list.first);
        let mut names: BTreeSet<String> = old.flat_map(|round| &round.data).map(ObjectName::text).collect();
        for snapshot in &list.snapshots {
            let plan: Plan = read(self.store, &snapshot.plan)?;
            names.retain(|name| !plan.objects().any(|kept| kept.text() == *name));
        }
        Ok(names)
    }
}

impl Store for Sweeping<'_> {
    fn create(&self, name: &str, content: &Bytes) -> Result<Creation, StoreError> {
        if !name.starts_with(List::FOLDER) || self.store.get(name)?.is_some() {
            return self.store.create(name, content);
        }
        let given_up = self.given_up(&List::decode(content.clone()).unwrap()).unwrap();
        let sweep = || {
            let mut contents = self.store.contents();
            contents.objects.retain(|name, _| !given_up.contains(name));
            contents.has_removed = true;
        };
        if self.is_hasty {
            sweep();
        }
        self.store.create(name, content).inspect(|_| sweep())
    }

    fn get(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
        self.store.get(name)
    }

    fn list(&self, folder: &str) -> Result<Vec<String>, StoreError> {
        self.store.list(folder)
    }

    fn remove(&self, name: &str) -> Result<(), StoreError> {
        self.store.remove(name)
    }
}

/// Whether one of a few histories ends with these words.
fn is_found(is_rough: bool, step: Step, words: &str) -> bool {
    let ends = (200..220).filter_map(|seed| std::panic::catch_unwind(|| history_with(seed, is_rough, step)).err());
    let mut said = ends.filter_map(|panic| panic.downcast::<String>().ok());
    said.any(|said| said.contains(words))
}

#[test]
fn a_floor_that_passes_the_archive_without_a_gap_being_told_is_found() {
    let step: Step = |archiver, task, store, volume| archiver.step(task, store, &mut SilentFloor(volume));
    assert!(is_found(true, step, "users saw another state"));
    // The filter does no harm while the floor waits.
    history_with(200, false, step);
}

#[test]
fn an_object_that_is_removed_before_the_list_that_replaces_it_is_found() {
    let hasty: Step = |archiver, task, store, volume| archiver.step(task, &Sweeping { store, is_hasty: true }, volume);
    assert!(is_found(false, hasty, "which has gone"));
    // The order alone is the mistake.
    history_with(200, false, |archiver, task, store, volume| {
        let is_hasty = false;
        archiver.step(task, &Sweeping { store, is_hasty }, volume)
    });
}

//! Single cases of an archive, on the volume and the store of its histories.

mod chains;
mod damage;
mod leases;
mod reencryption;

use archive::*;
use bytes::Bytes;
use encryption::DataKey;
use object_store::Store;

use super::store::SimulatedStore;
use super::world::{KEEP_US, SMALL, TASKS, World};
use crate::random::Random;

/// Copies the snapshot `kept` with all its parts, whose versions only the simulated volume understands.
fn copy_kept(
    from: &SimulatedStore,
    readable: &[DataKey],
    to: (&dyn Store, Option<&Keys>),
) -> Result<Snapshot, ArchiveError> {
    let catalog = Catalog::load(from)?;
    let plan = catalog.plan(from, &Wanted::Snapshot("kept".to_owned()))?;
    copy_snapshot(catalog.snapshot("kept")?, to, |mut writer| {
        for name in &plan.data {
            let parts = read_parts(from, name, readable)?.parts;
            parts.into_iter().try_for_each(|part| writer.add(part, readable))?;
        }
        writer.finish(&plan, &read_settings(from, &plan.settings, readable)?, readable)
    })
}

impl World {
    fn new(seed: u64, keep_us: u64) -> World {
        World::with_limits(seed, keep_us, SMALL)
    }

    fn write_increments(&mut self, count: usize) {
        (0..count).for_each(|_| self.write_increment().unwrap());
    }

    /// Increments, each with what it makes due beside.
    fn write_levels(&mut self, count: usize) {
        for _ in 0..count {
            self.write_increments(1);
            self.finish(Task::Consolidate).unwrap();
        }
    }

    fn catalog(&self) -> Catalog {
        self.read().unwrap()
    }

    fn has(&self, catalog: &Catalog, at_us: u64) -> bool {
        self.check_time(catalog, at_us).unwrap()
    }
}

#[test]
fn a_gap_is_refused_with_the_nearest_times_on_both_sides() {
    let mut world = World::new(1, u64::MAX);
    world.volume.backlog = 100;
    world.write_increments(2);
    let last_us = world.volume.now_us;
    (0..100).for_each(|_| world.volume.write());
    world.write_increments(1);
    let catalog = world.catalog();
    let Err(ArchiveError::NotThen { before_us, after_us }) = catalog.plan(&world.store, &Wanted::Time(last_us + 1))
    else {
        panic!("there is no gap");
    };
    assert_eq!(before_us, Some(last_us));
    assert!(world.has(&catalog, last_us) && world.has(&catalog, after_us.unwrap()));
    assert!(!world.has(&catalog, after_us.unwrap() - 1));
}

#[test]
fn backtracks_between_two_increments_leave_no_gap() {
    let mut world = World::new(7, u64::MAX);
    world.write_increments(2);
    let (first_us, early, path) = (world.volume.now_us, world.volume.end(), world.volume.path.clone());
    (0..30).for_each(|_| world.volume.write());
    let late = world.volume.end();
    // Back, to the same place without a write between, and forward again.
    for (cut, writes_count) in [(early, 0), (early, 5), (late, 5)] {
        world.volume.backtrack_to(&path, cut);
        (0..writes_count).for_each(|_| world.volume.write());
    }
    world.finish(Task::Increment).unwrap();
    let catalog = world.catalog();
    assert_eq!(catalog.spans().len(), 1);
    assert!(
        (first_us..=world.volume.now_us)
            .step_by(100_000)
            .all(|at_us| world.has(&catalog, at_us))
    );
}

#[test]
fn a_history_that_was_left_and_lost_holds_the_present_one_up_for_some_attempts_only() {
    let mut world = World::new(8, u64::MAX);
    world.write_increments(2);
    let (early, path) = (world.volume.end(), world.volume.path.clone());
    (0..5).for_each(|_| world.volume.write());
    let lost_us = world.volume.now_us;
    world.volume.backtrack_to(&path, early);
    world.volume.sealed[0].is_lost = true;
    assert_eq!((0..20).position(|_| world.write_increment().is_ok()), Some(10));
    let catalog = world.catalog();
    assert!(!world.has(&catalog, lost_us) && world.has(&catalog, world.volume.now_us));
}

#[test]
fn a_time_that_the_clock_showed_twice_means_the_later_one() {
    let mut world = World::new(2, u64::MAX);
    world.write_increments(20);
    let highest_us = world.volume.now_us;
    world.volume.now_us -= 10_000_000;
    world.write_increments(3);
    let catalog = world.catalog();
    assert!((0..20).all(|back| world.has(&catalog, highest_us - back * 1_000_000)));
}

#[test]
fn an_lsn_means_the_last_cut_at_or_below_it() {
    let mut world = World::new(3, u64::MAX);
    world.write_increments(5);
    let catalog = world.catalog();
    for pair in world.volume.flushes[9..].windows(2) {
        let below_next = units::Lsn::from_raw(pair[1].cut.position.lsn.raw() - 1);
        assert_eq!(
            catalog.plan(&world.store, &Wanted::Lsn(below_next)).unwrap().cut,
            pair[0].cut
        );
    }
    let beyond = world.volume.end().lsn.advanced_by(1);
    assert_eq!(
        catalog.plan(&world.store, &Wanted::Lsn(beyond)),
        Err(ArchiveError::NotThere(beyond))
    );
}

#[test]
fn a_directory_that_was_put_back_or_runs_twice_changes_nothing() {
    let mut world = World::new(4, KEEP_US);
    let (mut twin, mut of_twin) = (world.volume.clone(), Archiver::new(KEEP_US, SMALL));
    twin.random = Random::new(99);
    of_twin.step(Task::Increment, &world.store, &mut twin).unwrap();
    world.write_increments(2);
    twin.write();
    assert_eq!(
        of_twin.create_snapshot("late", &world.store, &mut twin),
        Err(ArchiveError::Foreign)
    );
    let before = world.store.contents().objects.clone();
    for task in TASKS {
        twin.write();
        assert_eq!(of_twin.step(task, &world.store, &mut twin), Err(ArchiveError::Foreign));
    }
    assert_eq!(
        probe(&world.store, &Ownership::default(), 1),
        Err(ArchiveError::Foreign)
    );
    assert!(world.store.contents().objects == before);
}

#[test]
fn a_store_that_was_emptied_gets_a_first_copy_again() {
    let mut world = World::new(5, KEEP_US);
    world.store.contents().objects.clear();
    world.volume.write();
    assert!(matches!(world.finish(Task::Increment), Err(ArchiveError::Missing(_))));
    world.write_increments(1);
    world.check().unwrap();
}

#[test]
fn without_the_right_to_delete_increments_go_on() {
    let mut world = World::new(6, 0);
    world.store.contents().refuses_removals = true;
    world.write_increments(3);
    world.finish(Task::Consolidate).unwrap();
    world.write_increments(3);
    assert!(matches!(world.finish(Task::Sweep), Err(ArchiveError::Store(_))));
    world.write_increments(1);
    assert!(world.has(&world.catalog(), world.volume.now_us));
}

#[test]
fn a_sweep_leaves_the_way_to_manifests_that_the_store_does_not_name_yet() {
    let mut world = World::new(6, 0);
    world.write_levels(8);
    let Manifest { first, number, .. } = world.catalog().manifest;
    assert!(3 < first);
    world.store.contents().unlisted = (first..=number).map(Manifest::name).collect();
    world.finish(Task::Sweep).unwrap();
    assert!(!world.store.contents().objects.contains_key(&Manifest::name(1)));
    assert_eq!(Catalog::load(&world.store).unwrap().manifest.number, number);
}

#[test]
fn any_object_that_is_changed_or_missing_is_named_and_what_verify_leaves_can_be_had() {
    let mut world = World::new(7, u64::MAX);
    world.write_levels(3);
    world.restart(0);
    world.finish(Task::Consolidate).unwrap();
    world.restart(u64::MAX);
    world.write_levels(3);
    world.write_increments(1);
    let newest = world.catalog().manifest.number;
    let sound = world.store.contents().objects.clone();
    for (name, content) in sound
        .iter()
        .filter(|(name, _)| **name != Manifest::name(newest) && **name != Manifest::name(1))
    {
        let mut changed = content.to_vec();
        changed[content.len() / 2] ^= 1;
        for content in [None, Some(Bytes::from(changed))] {
            let mut objects = sound.clone();
            objects.remove(name);
            objects.extend(content.map(|content| (name.clone(), content)));
            world.store.contents().objects = objects;
            let catalog = world.catalog();
            let verdict = verify(&world.store, &catalog, &mut |_, _| ()).unwrap();
            // The sixteenth manifest stands for those before it.
            let is_named = verdict.faults.iter().any(|fault| fault.to_string().contains(name));
            assert!(is_named || name.starts_with("lists"), "{name}");
            for span in verdict.spans {
                assert!(
                    world.has(&catalog, span.from_us) && world.has(&catalog, span.until_us),
                    "{name}"
                );
            }
        }
    }
}

#[test]
fn a_copy_of_a_snapshot_goes_on_where_it_broke_off() {
    let mut world = World::new(8, KEEP_US);
    world.write_increments(10);
    let World {
        volume,
        store,
        archiver,
        ..
    } = &mut world;
    archiver.create_snapshot("kept", store, volume).unwrap();
    let other = SimulatedStore::new(8);
    other.contents().set_failing(30, 0);
    let attempts = (0..1000).position(|_| copy_kept(store, &[], (&other, None)).is_ok());
    assert!(0 < attempts.unwrap());
    let plan = Catalog::load(&other)
        .unwrap()
        .plan(&other, &Wanted::Snapshot("kept".to_owned()))
        .unwrap();
    volume.check(&other, &plan).unwrap();
    assert_eq!(other.contents().made_count, plan.objects().count() + 3);
    assert_eq!(copy_kept(&other, &[], (&*store, None)), Err(ArchiveError::Foreign));
    let ownership = Ownership {
        tokens: vec![0],
        ..Ownership::default()
    };
    assert_eq!(probe(&other, &ownership, 1), Err(ArchiveError::Foreign));
}

#[test]
fn another_version_of_the_format_is_refused_with_both_numbers() {
    let world = World::new(9, KEEP_US);
    let mut manifest = world.store.contents().objects[&Manifest::name(2)].to_vec();
    manifest.truncate(manifest.len() - 4);
    manifest[7] = ENCRYPTED_FORMAT_VERSION + 1;
    manifest.extend(crc32c::crc32c(&manifest).to_le_bytes());
    world
        .store
        .contents()
        .objects
        .insert(Manifest::name(2), manifest.into());
    let refused = Catalog::load(&world.store).unwrap_err().to_string();
    assert!(
        refused.ends_with("has format version 3, this build reads versions up to 2"),
        "{refused}"
    );
}

#[test]
fn a_clock_that_jumps_ahead_expires_nothing_early() {
    let limits = Limits {
        pause_us_max: 2 * KEEP_US,
        ..SMALL
    };
    let oldest_after = |jump_us: u64, increments_count: usize| {
        let mut world = World::with_limits(5, 60 * KEEP_US, limits);
        world.write_levels(30);
        let oldest_us = world.catalog().spans()[0].from_us;
        world.volume.now_us += jump_us;
        world.restart(60 * KEEP_US);
        for _ in 0..increments_count {
            world.volume.now_us += KEEP_US;
            world.write_levels(1);
        }
        world.has(&world.catalog(), oldest_us)
    };
    assert!(oldest_after(100_000 * KEEP_US, 30));
    assert!(!oldest_after(0, 200), "time that really passes still counts");
}

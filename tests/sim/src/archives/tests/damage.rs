//! Lost objects are noticed, reported and replaced, and scans of the store never delay uploads.

use archive::*;

use crate::archives::world::{KEEP_US, SMALL, World};

impl World {
    fn known(&self) -> &Catalog {
        self.archiver.catalog().unwrap()
    }

    fn snapshot(&mut self, name: &str) -> Result<Snapshot, ArchiveError> {
        self.archiver.create_snapshot(name, &self.store, &mut self.volume)
    }

    fn base_object(&self) -> String {
        self.known().increments()[0].data[0].text()
    }

    /// The object keeps its length.
    fn corrupt(&self, name: &str) {
        let mut contents = self.store.contents();
        let content = contents.objects.get_mut(name).unwrap();
        *content = content.iter().map(|byte| !byte).collect();
    }
}

fn with_history() -> World {
    let mut world = World::new(1, u64::MAX);
    world.write_levels(3);
    world.snapshot("kept").unwrap();
    world.write_levels(2);
    world
}

#[test]
fn the_loss_of_any_object_is_reported_and_the_newest_state_is_uploaded_again() {
    let names: Vec<String> = with_history().store.contents().objects.keys().cloned().collect();
    for name in names.iter().filter(|name| **name != Manifest::name(1)) {
        for (is_corrupt, restarts) in [(false, false), (false, true), (true, false), (true, true)] {
            println!("{name}: corrupt {is_corrupt}, restart {restarts}");
            let mut world = with_history();
            match is_corrupt {
                true => world.corrupt(name),
                false => drop(world.store.contents().objects.remove(name)),
            }
            if restarts {
                world.restart(u64::MAX);
            }
            world.finish(Task::Check).unwrap();
            assert!(world.catalog().damage.fault(name).is_some());
            world.check_claims().unwrap();
            // The replacement does not wait for a commit.
            world.finish(Task::Increment).unwrap();
            world.finish(Task::Sweep).unwrap();
            world.check_claims().unwrap();
            world.check_newest().unwrap();
            assert!(
                world
                    .known()
                    .spans()
                    .is_sorted_by(|one, next| one.until_us < next.from_us)
            );
        }
    }
}

#[test]
fn damage_survives_a_restart_and_deletes_nothing_so_that_objects_can_be_put_back() {
    for name in [with_history().base_object(), Manifest::name(2)] {
        let mut world = with_history();
        let (early_us, content) = (world.volume.now_us, world.store.contents().objects[&name].clone());
        world.corrupt(&name);
        world.finish(Task::Check).unwrap();
        assert!(world.known().needs_base() && world.known().spans().is_empty());
        assert!(matches!(world.snapshot("unsafe"), Err(ArchiveError::Damaged { .. })));
        world.restart(KEEP_US);
        world.write_increments(1);
        assert!(world.known().last().unwrap().is_base() && early_us < world.known().spans()[0].from_us);
        world.finish(Task::Sweep).unwrap();

        world.store.contents().objects.insert(name, content);
        assert!(
            world.has(&world.catalog(), early_us),
            "a restore does not wait for the archiver"
        );
        world.finish(Task::Check).unwrap();
        assert_eq!(world.catalog().damage, Damage::default());
        assert!(world.known().spans()[0].from_us < early_us);
    }
}

#[test]
fn damage_expires_with_the_retention_period_and_with_its_snapshot() {
    let mut world = with_history();
    world.corrupt(&world.base_object());
    world.restart(0);
    world.finish(Task::Check).unwrap();
    world.write_levels(4);
    world.finish(Task::Check).unwrap();
    assert!(world.known().damage.affects(world.known().snapshot("kept").unwrap()));
    world
        .archiver
        .remove_snapshot("kept", &world.store, &mut world.volume)
        .unwrap();
    assert!(world.archiver.wants_check());
    world.finish(Task::Check).unwrap();
    assert_eq!(world.catalog().damage, Damage::default());
}

#[test]
fn routine_checks_read_a_bounded_amount_and_reach_every_object_in_turn() {
    let mut world = World::with_limits(
        2,
        u64::MAX,
        Limits {
            check_bytes: 1,
            ..SMALL
        },
    );
    world.write_increments(3);
    let names = object_store::Store::list(&world.store, "data").unwrap();
    names.iter().for_each(|name| world.corrupt(name));
    for count in 1..=names.len() {
        world.finish(Task::Check).unwrap();
        assert_eq!(world.known().damage.faults.len(), count);
    }
}

#[test]
fn a_store_that_went_back_is_named_and_continued_and_may_catch_up_later() {
    let mut world = with_history();
    let (replica, found) = (world.store.contents().objects.clone(), world.known().manifest.number);
    let early_us = world.volume.now_us;
    for _ in 0..3 {
        world.write_increments(20);
        world.restart(u64::MAX);
    }
    let (late, written) = (world.snapshot("late").unwrap(), world.known().manifest.number);
    let primary = std::mem::replace(&mut world.store.contents().objects, replica);
    assert_eq!(probe(&world.store, &world.volume.ownership, 1), Ok(None));
    world.finish(Task::Check).unwrap();
    world.write_increments(1);
    let catalog = world.catalog();
    assert_eq!(
        catalog.damage.rollback.map(|one| (one.found, one.written)),
        Some((found, written))
    );
    assert!(catalog.damage.affects(&late) && world.has(&catalog, early_us));
    world.check_claims().unwrap();
    world.check_newest().unwrap();

    world.store.contents().objects.extend(primary);
    world.finish(Task::Check).unwrap();
    assert_eq!((world.known().damage.faults.len(), world.known().spans().len()), (0, 1));
    world.check_claims().unwrap();
}

#[test]
fn a_directory_that_has_only_tokens_as_in_earlier_releases_continues_its_archive() {
    let mut world = with_history();
    let tokens = vec![world.known().manifest.token];
    world.volume.ownership = Ownership {
        tokens,
        ..Ownership::default()
    };
    world.restart(u64::MAX);
    world.finish(Task::Check).unwrap();
    world.write_increments(1);
    let catalog = world.check().unwrap();
    assert!(catalog.damage == Damage::default() && !catalog.last().unwrap().is_base());
}

#[test]
fn uploads_need_no_listing_and_what_expires_during_a_check_is_no_damage() {
    let mut world = World::new(3, 0);
    let (old, listings_count) = (world.base_object(), world.store.contents().listings_count);
    world.restart(0);
    world.write_increments(1);
    let [sweep, check] = [Task::Sweep, Task::Check].map(|task| {
        assert_eq!(
            world.archiver.step(task, &world.store, &mut world.volume),
            Ok(Progress::Waits)
        );
        world.archiver.take_scans().remove(0)
    });
    world.write_levels(10);
    assert_eq!(world.store.contents().listings_count, listings_count);
    sweep.run(&world.store);
    world.finish(Task::Sweep).unwrap();
    assert!(!world.store.contents().objects.contains_key(&old));
    check.run(&world.store);
    world.finish(Task::Check).unwrap();
    assert_eq!(world.check().unwrap().damage, Damage::default());
}

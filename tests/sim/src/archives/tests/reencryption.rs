//! Switching encryption on and rotating the key, while the store fails and others read from it.

use std::sync::atomic::{AtomicI64, Ordering};

use object_store::{Creation, StoreError, Trouble};

use super::*;
use crate::archives::volume::wrap;

/// A store that performs one request without answering it.
struct Interrupted<'a> {
    store: &'a SimulatedStore,
    answers_left: AtomicI64,
}

impl Interrupted<'_> {
    fn answer<T>(&self, answer: Result<T, StoreError>) -> Result<T, StoreError> {
        match self.answers_left.fetch_sub(1, Ordering::Relaxed) {
            0 => Err(StoreError::new(Trouble::Away, "no answer")),
            _ => answer,
        }
    }
}

impl Store for Interrupted<'_> {
    fn get(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
        self.answer(self.store.get(name))
    }

    fn create(&self, name: &str, content: &Bytes) -> Result<Creation, StoreError> {
        self.answer(self.store.create(name, content))
    }

    fn list(&self, folder: &str) -> Result<Vec<String>, StoreError> {
        self.answer(self.store.list(folder))
    }

    fn remove(&self, name: &str) -> Result<(), StoreError> {
        self.answer(self.store.remove(name))
    }
}

impl World {
    /// With cumulative increments and the snapshot `kept`.
    fn with_snapshot(is_encrypted: bool) -> World {
        let mut world = World::new(11, u64::MAX);
        world.write_levels(3);
        world
            .archiver
            .create_snapshot("kept", &world.store, &mut world.volume)
            .unwrap();
        world.write_levels(2);
        if is_encrypted {
            world.volume.rotate();
            world.complete_reencryption();
        }
        world
    }

    fn complete_reencryption(&mut self) {
        assert_eq!(self.reencrypt(), Ok(true));
        self.check_reencrypted().unwrap();
        self.check_claims().unwrap();
    }

    fn reencrypt_with_failure(&mut self, request: i64) -> Result<(), ArchiveError> {
        let store = Interrupted {
            store: &self.store,
            answers_left: request.into(),
        };
        for task in [Task::Reencrypt, Task::Sweep].repeat(100) {
            self.archiver.step(task, &store, &mut self.volume)?;
            self.archiver.take_scans().into_iter().for_each(|scan| scan.run(&store));
        }
        Ok(())
    }

    fn obstacle(&mut self) -> Option<Obstacle> {
        assert_eq!(self.reencrypt(), Ok(false));
        self.archiver.encryption_progress().unwrap().obstacle
    }
}

fn plan_of_snapshot(store: &dyn Store) -> Plan {
    Catalog::load(store)
        .unwrap()
        .plan(store, &Wanted::Snapshot("kept".to_owned()))
        .unwrap()
}

#[test]
fn reencryption_survives_a_failure_or_a_crash_at_every_store_request() {
    for (is_rotation, is_crash) in [(false, false), (false, true), (true, false), (true, true)] {
        for request in 0.. {
            let mut world = World::with_snapshot(is_rotation);
            let spans = world.catalog().spans();
            world.volume.rotate();
            world.check_reencrypted().unwrap_err();
            if world.reencrypt_with_failure(request).is_ok() {
                assert!(50 < request && world.is_reencrypted());
                break;
            }
            assert!(!world.is_reencrypted());
            assert_eq!(world.check().unwrap().spans(), spans);
            world.check_named().unwrap();
            if is_crash {
                world.restart(u64::MAX);
            }
            world.write_increments(request as usize % 2);
            world.complete_reencryption();
            world.check().unwrap();
            assert!(world.has(&world.catalog(), spans[0].from_us));
        }
    }
}

#[test]
fn objects_that_a_lease_or_a_share_holds_stay_and_are_pending() {
    let mut world = World::with_snapshot(false);
    let (plan, now_us) = (plan_of_snapshot(&world.store), world.volume.now_us);
    Lease(1).renew(&world.store, now_us).unwrap();
    share_plan(&world.store, plan.clone(), (now_us / 1_000_000, 60), 1).unwrap();
    world.volume.rotate();
    assert_eq!(world.obstacle(), None);
    assert!(world.archiver.leased().is_some());
    Lease(1).release(&world.store).unwrap();
    world.restart(u64::MAX);
    assert!(matches!(world.obstacle(), Some(Obstacle::Share { bytes, .. }) if plan.bytes() < bytes));
    world.volume.check(&world.store, &plan).unwrap();
    world.volume.now_us += 62_000_000;
    world.complete_reencryption();

    Lease(2).renew(&world.store, world.volume.now_us).unwrap();
    world.restart(u64::MAX);
    assert_eq!(world.reencrypt(), Ok(true), "a later lease holds nothing outdated");
}

#[test]
fn a_missing_key_is_no_damage_and_deletes_nothing() {
    let mut world = World::with_snapshot(true);
    let (first, before) = (world.volume.data_keys[0].id(), world.store.contents().objects.clone());
    let missing = ArchiveError::MissingKey(first);
    world.volume.forgotten_count = 1;
    for task in [Task::Increment, Task::Reencrypt, Task::Sweep, Task::Check] {
        assert_eq!(world.finish(task), Err(missing.clone()));
    }
    assert!(world.store.contents().objects == before);
    assert!(verify(&world.store, &world.catalog(), &mut |_, _| ()).unwrap().is_sound);

    world.volume.rotate();
    world.write_increments(1);
    assert_eq!(world.obstacle(), Some(Obstacle::Unreadable(missing)));
    world.find_all_damage().unwrap();
    assert_eq!(world.check().unwrap().manifest.envelopes.len(), 2);
    world.volume.forgotten_count = 0;
    world.complete_reencryption();
}

#[test]
fn a_damaged_object_is_reported_and_reencrypted_once_it_is_put_back() {
    let mut world = World::with_snapshot(false);
    let name = plan_of_snapshot(&world.store).data[0].text();
    let intact = world
        .store
        .contents()
        .objects
        .insert(name.clone(), Bytes::from("changed"));
    world.volume.rotate();
    assert!(matches!(
        world.obstacle(),
        Some(Obstacle::Unreadable(ArchiveError::Damaged { .. }))
    ));
    world.finish(Task::Check).unwrap();
    assert_eq!(world.catalog().damage.plans.len(), 1);
    world.store.contents().objects.insert(name, intact.unwrap());
    world.find_all_damage().unwrap();
    world.complete_reencryption();
    world.check().unwrap();
}

#[test]
fn the_loss_of_either_copy_of_a_checkpoint_costs_no_restorable_time() {
    for offset in [0, 1] {
        let mut world = World::with_snapshot(true);
        world.write_increments(20);
        let catalog = world.catalog();
        let name = Manifest::name(catalog.manifest.checkpoint + offset);
        world.store.contents().objects.remove(&name).unwrap();
        assert_eq!(world.catalog().increments(), catalog.increments());
    }
}

#[test]
fn a_reader_continues_with_the_replacements_of_deleted_objects() {
    let mut world = World::with_snapshot(true);
    let mut plan = plan_of_snapshot(&world.store);
    world.volume.rotate();
    world.complete_reencryption();
    let (store, keys) = (&world.store, &world.volume.data_keys);
    world.volume.check(store, &plan).unwrap_err();
    let read = |keys| Replacements::of(&plan).read(store, &plan.data[0], |name| read_outlines(store, name, 1, keys));
    assert_eq!(read(&keys[..1]), Err(ArchiveError::Reencrypted));
    for (_, outline) in read(keys).unwrap() {
        let block = read_range(store, outline.origin, outline.runs[0].bytes()).unwrap();
        assert_eq!(crc32c::crc32c(&block), outline.runs[0].blocks[0].checksum);
    }
    require_kept(store, &mut plan).unwrap();
    world.volume.check(store, &plan).unwrap();
}

#[test]
fn an_encrypted_object_under_another_name_fails_authentication() {
    let world = World::with_snapshot(true);
    let (names, keys) = (plan_of_snapshot(&world.store).data, &world.volume.data_keys);
    let content = world.store.contents().objects[&names[0].text()].clone();
    decode_parts(&names[0], content.clone(), keys).unwrap();
    let error = decode_parts(&names[1], content, keys).unwrap_err();
    assert!(error.to_string().ends_with("it failed authentication"), "{error}");
}

#[test]
fn a_copy_under_another_key_resumes_and_has_no_key_of_its_source() {
    for is_encrypted in [false, true] {
        let (mut world, other) = (World::with_snapshot(is_encrypted), SimulatedStore::new(8));
        let active = DataKey::from_secret(&[99; 32]);
        let readable = std::mem::replace(&mut world.volume.data_keys, vec![active.clone()]);
        let keys = wrap(&active, &[]);
        let copy = || copy_kept(&world.store, &readable, (&other, Some(&keys)));
        other.contents().set_failing(50, 0);
        assert!(0 < (0..1000).position(|_| copy().is_ok()).unwrap());
        copy().unwrap();
        let plan = plan_of_snapshot(&other);
        assert_eq!(other.contents().made_count, plan.objects().count() + 3);
        world.volume.check(&other, &plan).unwrap();
        let copied = Catalog::load(&other).unwrap();
        assert_eq!(copied.keys_in_use(), [Some(keys.active())].into());
        assert!(
            copied
                .manifest
                .envelopes
                .iter()
                .flat_map(|one| &one.keys)
                .eq([&keys.active()])
        );
    }
}

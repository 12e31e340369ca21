//! Seeded histories of a volume, its archiver and a store that fails, checked against a model that knows every version.

mod chains;
mod mistakes;
mod store;
mod volume;

use bytes::Bytes;

use crate::*;
use store::{Dice, SimulatedStore};
use volume::Volume;

const KEEP_US: u64 = 40_000_000;
const TASKS: [Task; 3] = [Task::Round, Task::Beside, Task::Sweep];

struct World {
    volume: Volume,
    store: SimulatedStore,
    archiver: Archiver,
}

impl World {
    /// With a first copy.
    fn new(seed: u64, keep_us: u64) -> World {
        let mut world = World {
            volume: Volume::new(seed),
            store: SimulatedStore::default(),
            archiver: Archiver::new(keep_us),
        };
        world.store.contents().dice = Dice(!seed);
        world.finish(Task::Round).unwrap();
        world
    }

    fn finish(&mut self, task: Task) -> Result<(), ArchiveError> {
        while self.archiver.step(task, &self.store, &mut self.volume)? == Progress::GoesOn {}
        Ok(())
    }

    fn write_rounds(&mut self, count: usize) {
        for _ in 0..count {
            (0..3).for_each(|_| self.volume.write());
            self.finish(Task::Round).unwrap();
        }
    }

    /// Rounds, each with what it makes due beside.
    fn write_levels(&mut self, count: usize) {
        for _ in 0..count {
            self.write_rounds(1);
            self.finish(Task::Beside).unwrap();
        }
    }

    fn catalog(&self) -> Catalog {
        Catalog::load(&self.store).unwrap()
    }

    /// The archive gives exactly what users saw at that time, or says that it does not have it.
    fn has(&self, catalog: &Catalog, at_us: u64) -> bool {
        match catalog.plan(&self.store, &Wanted::Time(at_us)) {
            Ok(plan) => {
                let seen = self.volume.flushes.iter().rfind(|flush| flush.cut.at_us <= at_us);
                assert_eq!(Some(plan.cut), seen.map(|flush| flush.cut), "users saw another state");
                self.volume.check(&self.store, &plan);
                true
            }
            Err(ArchiveError::NotThen { .. }) => false,
            Err(error) => panic!("{error}"),
        }
    }

    /// The store has every object that its newest list names.
    fn check_named(&self) {
        let was_down = std::mem::take(&mut self.store.contents().is_down);
        let (catalog, mut contents) = (self.catalog(), self.store.contents());
        for name in catalog.rounds().iter().flat_map(Round::objects).map(ObjectName::text) {
            assert!(
                contents.objects.contains_key(&name),
                "a list names {name}, which has gone"
            );
        }
        contents.is_down = was_down;
    }

    /// What a new reader finds in the store is right.
    fn check(&mut self) {
        let was_down = std::mem::take(&mut self.store.contents().is_down);
        let catalog = self.catalog();
        assert_eq!(catalog.unread, []);
        for _ in 0..8 {
            let at_us = self.volume.now_us - self.volume.dice.below(2 * KEEP_US);
            self.has(&catalog, at_us);
        }
        let snapshots = catalog
            .list
            .snapshots
            .iter()
            .map(|one| Wanted::Snapshot(one.name.clone()));
        for wanted in snapshots.chain([Wanted::Newest]) {
            self.volume
                .check(&self.store, &catalog.plan(&self.store, &wanted).unwrap());
        }
        self.store.contents().is_down = was_down;
    }
}

/// `is_rough`: with backtracks and a backlog that is too small. Answers whether there was a gap.
fn history(seed: u64, is_rough: bool) -> bool {
    history_with(seed, is_rough, |archiver, task, store, volume| {
        archiver.step(task, store, volume)
    })
}

/// How a history has the archiver take a step.
type Step = fn(&mut Archiver, Task, &SimulatedStore, &mut Volume) -> Result<Progress, ArchiveError>;

fn history_with(seed: u64, is_rough: bool, step: Step) -> bool {
    let (mut world, mut dice) = (World::new(seed, KEEP_US), Dice(seed << 20));
    let (mut left, mut had_gap) = (world.volume.path.clone(), false);
    (world.store.contents().failing_percent, world.volume.failing_percent) = (15, 5);
    world.volume.backlog = if is_rough { 150 } else { u64::MAX };
    for turn in 0..2500 {
        let World {
            volume,
            store,
            archiver,
        } = &mut world;
        let name = format!("snapshot-{}", dice.below(3));
        let done = match dice.below(200) {
            0 if is_rough => {
                let path = [&left, &volume.path][dice.below(2) as usize].clone();
                left = volume.path.ending_at(volume.end()).unwrap();
                volume.backtrack(&path);
                Ok(())
            }
            1 => archiver.create_snapshot(&name, store, volume).map(drop),
            2 => archiver.remove_snapshot(&name, store, volume),
            choice @ 3..60 => {
                match choice {
                    3 | 4 => *archiver = Archiver::new(KEEP_US),
                    5 => volume.open(&volume.path.clone(), volume.end()),
                    6..10 => store.contents().is_down = dice.below(5) == 0,
                    10..16 => store.contents().let_slow_ones_arrive(),
                    16 => volume.settings = volume.settings.wrapping_add(1),
                    17 => archiver.want_list(),
                    _ => volume.write(),
                }
                Ok(())
            }
            choice => step(archiver, TASKS[choice as usize % 3], store, volume).map(drop),
        };
        match done {
            Err(ArchiveError::Overtaken { .. }) => assert!(is_rough, "seed {seed}: the floor has passed the archive"),
            Err(error @ (ArchiveError::Foreign | ArchiveError::Missing(_) | ArchiveError::Damaged { .. })) => {
                panic!("seed {seed}: {error}")
            }
            _ => {}
        }
        if std::mem::take(&mut world.store.contents().has_removed) {
            world.check_named();
        }
        if turn % 50 == 0 {
            world.check();
            had_gap |= world
                .archiver
                .catalog()
                .is_some_and(|catalog| 1 < catalog.spans().len());
        }
    }
    heals(world, is_rough);
    had_gap
}

/// Once faults stop, the archive has everything, and the store nothing else.
fn heals(mut world: World, is_rough: bool) {
    let mut contents = world.store.contents();
    (contents.failing_percent, contents.is_down, world.volume.failing_percent) = (0, false, 0);
    contents.slow.clear();
    drop(contents);
    world.archiver = Archiver::new(KEEP_US);
    world.write_rounds(1);
    TASKS.into_iter().for_each(|task| world.finish(task).unwrap());
    world.check();
    let (catalog, now_us) = (world.catalog(), world.volume.now_us);
    assert!(world.has(&catalog, now_us));
    assert!(is_rough || (0..=40).all(|back| world.has(&catalog, now_us - back * KEEP_US / 40)));
    assert!(1 < catalog.list.first, "old generations go");
    let verdict = verify(&world.store, &catalog, &mut |_, _| ()).unwrap();
    assert_eq!((verdict.faults, verdict.spans), (Vec::new(), catalog.spans()));
    let lists_count = (catalog.list.first..=catalog.list.number).count();
    assert_eq!(
        world.store.contents().objects.len(),
        verdict.objects_count + lists_count
    );
}

#[test]
fn every_time_of_the_window_can_be_had_whatever_the_store_does() {
    (0..30).for_each(|seed| assert!(!history(seed, false), "seed {seed} has a gap"));
}

#[test]
fn with_backtracks_and_a_small_backlog_a_time_is_right_or_refused() {
    assert!(10 < (100..160).filter(|seed| history(*seed, true)).count());
}

#[test]
fn a_gap_is_refused_with_the_nearest_times_on_both_sides() {
    let mut world = World::new(1, u64::MAX);
    world.volume.backlog = 100;
    world.write_rounds(2);
    let last_us = world.volume.now_us;
    (0..100).for_each(|_| world.volume.write());
    world.write_rounds(1);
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
fn a_time_that_the_clock_showed_twice_means_the_later_one() {
    let mut world = World::new(2, u64::MAX);
    world.write_rounds(20);
    let highest_us = world.volume.now_us;
    world.volume.now_us -= 10_000_000;
    world.write_rounds(3);
    let catalog = world.catalog();
    assert!((0..20).all(|back| world.has(&catalog, highest_us - back * 1_000_000)));
}

#[test]
fn an_lsn_means_the_last_cut_at_or_below_it() {
    let mut world = World::new(3, u64::MAX);
    world.write_rounds(5);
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
    let (mut twin, mut of_twin) = (world.volume.clone(), Archiver::new(KEEP_US));
    twin.dice = Dice(99);
    of_twin.step(Task::Round, &world.store, &mut twin).unwrap();
    world.write_rounds(2);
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
    assert_eq!(probe(&world.store, &[], 1), Err(ArchiveError::Foreign));
    assert!(world.store.contents().objects == before);
}

#[test]
fn a_store_that_was_emptied_gets_a_first_copy_again() {
    let mut world = World::new(5, KEEP_US);
    world.store.contents().objects.clear();
    world.volume.write();
    assert!(matches!(world.finish(Task::Round), Err(ArchiveError::Missing(_))));
    world.write_rounds(1);
    world.check();
}

#[test]
fn without_the_right_to_delete_rounds_go_on() {
    let mut world = World::new(6, 0);
    world.store.contents().refuses_removals = true;
    world.write_rounds(3);
    world.finish(Task::Beside).unwrap();
    world.write_rounds(3);
    assert!(matches!(world.finish(Task::Sweep), Err(ArchiveError::Store(_))));
    world.write_rounds(1);
    assert!(world.has(&world.catalog(), world.volume.now_us));
}

#[test]
fn any_object_that_is_changed_or_missing_is_named_and_what_verify_leaves_can_be_had() {
    let mut world = World::new(7, u64::MAX);
    world.write_levels(3);
    world.archiver = Archiver::new(0);
    world.finish(Task::Beside).unwrap();
    world.archiver = Archiver::new(u64::MAX);
    world.write_levels(3);
    world.write_rounds(1);
    let newest = world.catalog().list.number;
    let sound = world.store.contents().objects.clone();
    for (name, content) in sound
        .iter()
        .filter(|(name, _)| **name != List::name(newest) && **name != List::name(1))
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
            // The sixteenth list stands for those before it.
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
    world.write_rounds(10);
    let World {
        volume,
        store,
        archiver,
    } = &mut world;
    let snapshot = archiver.create_snapshot("kept", store, volume).unwrap();
    let other = SimulatedStore::default();
    other.contents().failing_percent = 30;
    let attempts = (0..1000).position(|_| copy_snapshot(store, &snapshot, &other, &mut |_| ()).is_ok());
    assert!(0 < attempts.unwrap());
    let plan = Catalog::load(&other)
        .unwrap()
        .plan(&other, &Wanted::Snapshot("kept".to_owned()))
        .unwrap();
    volume.check(&other, &plan);
    assert_eq!(other.contents().made_count, plan.objects().count() + 3);
    assert_eq!(
        copy_snapshot(&other, &snapshot, store, &mut |_| ()),
        Err(ArchiveError::Foreign)
    );
    assert_eq!(probe(&other, &[0], 1), Err(ArchiveError::Foreign));
}

#[test]
fn another_version_of_the_format_is_refused_with_both_numbers() {
    let world = World::new(9, KEEP_US);
    let mut list = world.store.contents().objects[&List::name(2)].to_vec();
    list.truncate(list.len() - 4);
    list[7] = FORMAT_VERSION + 1;
    list.extend(crc32c::crc32c(&list).to_le_bytes());
    world.store.contents().objects.insert(List::name(2), list.into());
    let refused = Catalog::load(&world.store).unwrap_err().to_string();
    assert!(
        refused.ends_with("has format version 2, this build reads version 1"),
        "{refused}"
    );
}

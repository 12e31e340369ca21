//! Long increments: chains stay short, for a bounded count of bytes, and the ordinary increments do not wait.

use std::collections::BTreeSet;

use archive::*;

use crate::archives::world::{SMALL, World};
use crate::random::Random;

const INCREMENTS_PER_LEVEL: usize = SMALL.increments_per_level;
/// The base, what each level has, and the increment that makes a longer one due.
const CHAIN_MAX: usize = 1 + Increment::BASE_LEVEL as usize * INCREMENTS_PER_LEVEL + 1;

/// Without the first increment after each backtrack: that may stand on one which had just made a longer increment due.
fn length<'a>(chain: impl IntoIterator<Item = &'a Increment>) -> usize {
    let volumes: Vec<_> = chain.into_iter().map(|increment| increment.volume).collect();
    volumes.len() - volumes.windows(2).filter(|pair| pair[0] != pair[1]).count()
}

fn of_level(catalog: &Catalog, level: u32) -> impl Iterator<Item = &Increment> {
    catalog
        .increments()
        .iter()
        .filter(move |increment| increment.level == level)
}

#[test]
fn every_cut_is_right_and_on_a_short_chain_whatever_became_of_the_writer() {
    let mut levels = BTreeSet::new();
    for seed in 0..8 {
        let (mut world, mut random) = (World::new(seed, u64::MAX), Random::new(seed << 20));
        let (first_count, mut left) = (world.volume.flushes.len(), world.volume.path.clone());
        for _ in 0..150 {
            let volume = &mut world.volume;
            match random.below(20) {
                0 => volume.open(&volume.path.clone(), volume.end()),
                1 => world.restart(u64::MAX),
                2 => {
                    let path = [&left, &volume.path][random.below(2) as usize].clone();
                    left = volume.path.ending_at(volume.end()).unwrap();
                    volume.backtrack(&path);
                }
                _ => {}
            }
            world.write_levels(1);
        }
        let catalog = world.catalog();
        levels.extend(catalog.increments().iter().map(|increment| increment.level));
        assert!(
            catalog.chains().into_iter().all(|chain| length(chain) <= CHAIN_MAX),
            "seed {seed}"
        );
        for flush in &world.volume.flushes[first_count..] {
            if !world.has(&catalog, flush.cut.at_us) {
                // After a backtrack to before the first copy there is nothing to stand on, and times begin with another one.
                let ends =
                    |increment: &&Increment| !increment.is_beside() && flush.cut.at_us <= increment.through.at_us;
                assert!(catalog.increments().iter().find(ends).unwrap().is_base(), "seed {seed}");
                continue;
            }
            let plan = catalog.plan(&world.store, &Wanted::Time(flush.cut.at_us)).unwrap();
            let is_read = |increment: &&Increment| increment.data.iter().any(|name| plan.data.contains(name));
            assert!(length(catalog.increments().iter().filter(is_read)) <= CHAIN_MAX);
        }
    }
    assert!(levels.into_iter().eq(0..=Increment::BASE_LEVEL));
}

#[test]
fn the_log_is_sent_four_times_at_most_beside_the_bases() {
    let mut world = World::new(1, u64::MAX);
    world.write_levels(300);
    let catalog = world.catalog();
    let bytes = |level| {
        of_level(&catalog, level)
            .filter(|increment| !increment.is_base())
            .map(Increment::bytes)
    };
    for level in 1..Increment::BASE_LEVEL {
        let spans: Vec<&Increment> = of_level(&catalog, level).collect();
        assert!(1 < spans.len() && spans.is_sorted_by(|one, next| one.through.position <= next.after));
        assert!(bytes(level).sum::<u64>() <= bytes(0).sum());
    }
    assert!(of_level(&catalog, Increment::BASE_LEVEL).count() <= 300 / 27);
    // Nothing was sent that the archive does not name.
    let named: BTreeSet<String> = catalog
        .increments()
        .iter()
        .flat_map(Increment::objects)
        .map(ObjectName::text)
        .collect();
    assert_eq!(
        world.store.contents().made_count,
        named.len() + catalog.manifest.number as usize
    );
}

#[test]
fn a_long_increment_takes_no_step_while_an_ordinary_one_is_under_way() {
    let mut world = World::new(2, u64::MAX);
    world.write_increments(2 * INCREMENTS_PER_LEVEL);
    let step = |world: &mut World, task| world.archiver.step(task, &world.store, &mut world.volume).unwrap();
    assert_eq!(step(&mut world, Task::Consolidate), Progress::GoesOn);
    (0..10).for_each(|_| world.volume.write());
    assert_eq!(step(&mut world, Task::Increment), Progress::GoesOn);
    let made_count = world.store.contents().made_count;
    assert_eq!(step(&mut world, Task::Consolidate), Progress::Done);
    assert_eq!(world.store.contents().made_count, made_count);
    world.finish(Task::Increment).unwrap();
    assert_eq!(of_level(&world.catalog(), 1).count(), 0);
    world.finish(Task::Consolidate).unwrap();
    assert_eq!(of_level(&world.catalog(), 1).count(), 1);
}

#[test]
fn long_increments_are_made_while_a_base_is_under_way_and_then_stand_on_it() {
    // An object for each part: a base takes several steps.
    let object_bytes = 1;
    let mut world = World::with_limits(3, 0, Limits { object_bytes, ..SMALL });
    world.write_increments(2);
    let step = |world: &mut World| {
        world
            .archiver
            .step(Task::Consolidate, &world.store, &mut world.volume)
            .unwrap()
    };
    step(&mut world);
    let end = world.volume.end();
    world.write_increments(INCREMENTS_PER_LEVEL + 1);
    while of_level(&world.catalog(), 1).next().is_none() {
        assert_eq!(step(&mut world), Progress::GoesOn);
    }
    assert!(world.archiver.base_bytes().is_some());
    while world.archiver.base_bytes().is_some() {
        step(&mut world);
    }
    world.write_increments(1);
    let catalog = world.catalog();
    let chain = catalog.chains().pop().unwrap();
    assert_eq!(
        chain.iter().map(|increment| increment.level).collect::<Vec<_>>(),
        [0, 1, Increment::BASE_LEVEL]
    );
    assert_eq!(chain[2].through.position, end);
    assert!(world.has(&catalog, world.volume.now_us));
}

#[test]
fn a_long_increment_does_not_hide_the_times_of_lost_increments_that_it_spans() {
    let mut world = World::new(4, u64::MAX);
    let before_us = world.volume.now_us;
    world.write_levels(INCREMENTS_PER_LEVEL + 2);
    world.store.contents().objects.remove(&Manifest::name(3));
    let catalog = world.catalog();
    assert_eq!(catalog.spans().len(), 2);
    assert!(!world.has(&catalog, before_us + 1) && world.has(&catalog, world.volume.now_us));
}

//! Long rounds: chains stay short, for a bounded count of bytes, and the ordinary rounds do not wait.

use std::collections::BTreeSet;

use units::{Lsn, Position};

use super::World;
use super::store::Dice;
use crate::catalog::ROUNDS_PER_LEVEL;
use crate::*;

/// The base, what each level has, and the round that makes a longer one due.
const CHAIN_MAX: usize = 1 + Round::BASE_LEVEL as usize * ROUNDS_PER_LEVEL + 1;

fn longest_chain(catalog: &Catalog) -> usize {
    let footing = catalog.footing();
    footing.whole().map(|top| footing.chain(top).count()).max().unwrap()
}

fn of_level(catalog: &Catalog, level: u32) -> impl Iterator<Item = &Round> {
    catalog.rounds().iter().filter(move |round| round.level == level)
}

#[test]
fn every_cut_is_right_and_on_a_short_chain_whatever_became_of_the_writer() {
    for seed in 0..4 {
        let (mut world, mut dice) = (World::new(seed, u64::MAX), Dice(seed << 20));
        let (first_count, mut left) = (world.volume.flushes.len(), world.volume.path.clone());
        for _ in 0..150 {
            let volume = &mut world.volume;
            match dice.below(20) {
                0 => volume.open(&volume.path.clone(), volume.end()),
                1 => world.archiver = Archiver::new(u64::MAX),
                2 => {
                    let path = [&left, &volume.path][dice.below(2) as usize].clone();
                    left = volume.path.ending_at(volume.end()).unwrap();
                    volume.backtrack(&path);
                }
                _ => {}
            }
            world.write_levels(1);
        }
        let catalog = world.catalog();
        assert!((1..=Round::BASE_LEVEL).all(|level| of_level(&catalog, level).next().is_some()));
        assert!(longest_chain(&catalog) <= CHAIN_MAX, "seed {seed}");
        for flush in &world.volume.flushes[first_count..] {
            assert!(world.has(&catalog, flush.cut.at_us), "seed {seed}");
            let plan = catalog.plan(&world.store, &Wanted::Time(flush.cut.at_us)).unwrap();
            let is_read = |round: &&Round| round.data.iter().any(|name| plan.data.contains(name));
            assert!(catalog.rounds().iter().filter(is_read).count() <= CHAIN_MAX);
        }
    }
}

#[test]
fn the_log_is_sent_four_times_at_most_beside_the_bases() {
    let mut world = World::new(1, u64::MAX);
    world.write_levels(300);
    let catalog = world.catalog();
    let bytes = |level| {
        of_level(&catalog, level)
            .filter(|round| !round.is_base())
            .map(Round::bytes)
    };
    for level in 1..Round::BASE_LEVEL {
        let spans: Vec<&Round> = of_level(&catalog, level).collect();
        assert!(1 < spans.len() && spans.is_sorted_by(|one, next| one.through.position <= next.after));
        assert!(bytes(level).sum::<u64>() <= bytes(0).sum());
    }
    assert!(of_level(&catalog, Round::BASE_LEVEL).count() <= 300 / 27);
    // Nothing was sent that the archive does not name.
    let named: BTreeSet<String> = catalog
        .rounds()
        .iter()
        .flat_map(Round::objects)
        .map(ObjectName::text)
        .collect();
    assert_eq!(
        world.store.contents().made_count,
        named.len() + catalog.list.number as usize
    );
}

#[test]
fn a_long_round_takes_no_step_while_an_ordinary_one_is_under_way() {
    let mut world = World::new(2, u64::MAX);
    world.write_rounds(2 * ROUNDS_PER_LEVEL);
    let step = |world: &mut World, task| world.archiver.step(task, &world.store, &mut world.volume).unwrap();
    assert_eq!(step(&mut world, Task::Beside), Progress::GoesOn);
    (0..10).for_each(|_| world.volume.write());
    assert_eq!(step(&mut world, Task::Round), Progress::GoesOn);
    let made_count = world.store.contents().made_count;
    assert_eq!(step(&mut world, Task::Beside), Progress::Done);
    assert_eq!(world.store.contents().made_count, made_count);
    world.finish(Task::Round).unwrap();
    assert_eq!(of_level(&world.catalog(), 1).count(), 0);
    world.finish(Task::Beside).unwrap();
    assert_eq!(of_level(&world.catalog(), 1).count(), 1);
}

#[test]
fn long_rounds_are_made_while_a_base_is_under_way_and_then_stand_on_it() {
    let mut world = World::new(3, 0);
    world.write_rounds(2);
    let step = |world: &mut World| {
        world
            .archiver
            .step(Task::Beside, &world.store, &mut world.volume)
            .unwrap()
    };
    step(&mut world);
    let end = world.volume.end();
    world.write_rounds(ROUNDS_PER_LEVEL + 1);
    while of_level(&world.catalog(), 1).next().is_none() {
        assert_eq!(step(&mut world), Progress::GoesOn);
    }
    assert!(world.archiver.base_bytes().is_some());
    while world.archiver.base_bytes().is_some() {
        step(&mut world);
    }
    world.write_rounds(1);
    let catalog = world.catalog();
    let footing = catalog.footing();
    let chain: Vec<&Round> = footing
        .chain(catalog.rounds().len() - 1)
        .map(|place| &catalog.rounds()[place])
        .collect();
    assert_eq!(
        chain.iter().map(|round| round.level).collect::<Vec<_>>(),
        [0, 1, Round::BASE_LEVEL]
    );
    assert_eq!(chain[2].through.position, end);
    assert!(world.has(&catalog, world.volume.now_us));
}

#[test]
fn a_long_round_does_not_hide_the_times_of_lost_rounds_that_it_spans() {
    let mut world = World::new(4, u64::MAX);
    let before_us = world.volume.now_us;
    world.write_levels(ROUNDS_PER_LEVEL + 2);
    world.store.contents().objects.remove(&List::name(3));
    let catalog = world.catalog();
    assert_eq!(catalog.spans().len(), 2);
    assert!(!world.has(&catalog, before_us + 1) && world.has(&catalog, world.volume.now_us));
}

/// A search through all rounds for each of those that have lost their footing would take minutes.
#[test]
fn the_rounds_of_35_days_are_weighed_even_if_half_have_lost_their_footing() {
    let mut catalog = World::new(5, u64::MAX).catalog();
    let base = catalog.rounds()[0].clone();
    let end = |count: u64| Position::new(base.path.epoch(), base.through.position.lsn.advanced_by(count));
    let round = |count: u64| Round {
        number: base.number + count,
        after: end(count - 1),
        through: Cut {
            position: end(count),
            at_us: base.until_us + count,
        },
        lowest: Lsn::ZERO,
        begins_us: None,
        until_us: base.until_us + count,
        ..base.clone()
    };
    catalog
        .list
        .rounds
        .extend((1..=100_000).filter(|count| *count != 50_000).map(round));
    assert_eq!(catalog.reach(&base.path), end(49_999));
    assert_eq!(catalog.first_needed(0), Some(base.number));
    assert_eq!(catalog.wanted_beside(0, None), None);
    assert_eq!(catalog.spans().len(), 1);
}

//! A store that is filled with what another gave for an archive, against the naive model.

use units::{Lsn, Position};
use wire_format::SentPage;
use wire_format::message::{VersionCursor, Versions, VersionsAsked};

use super::copies::Target;
use super::given::noise;
use super::toy::*;
use super::world::*;

/// The question for one part of what leads from `after` to the world's end.
pub(super) fn asked(world: &World, after: Position, from: VersionCursor, bytes_max: u32) -> VersionsAsked {
    VersionsAsked {
        path: world.path.ending_at(world.newest_complete()).expect("it is seen"),
        after,
        from,
        until: Default::default(),
        bytes_max,
        through: world.newest_complete(),
        floor: Position::ZERO,
    }
}

/// The parts that lead from `after` to the world's end, each with the cursor at which it begins.
pub(super) fn pass(world: &World, after: Position, bytes_max: u32) -> Vec<(VersionCursor, Versions)> {
    let part = |from: VersionCursor| {
        let asked = asked(world, after, from.clone(), bytes_max);
        (from, world.store.versions(SEGMENT, &asked).expect("a good disk"))
    };
    let parts = std::iter::successors(Some(part(VersionCursor::default())), |(_, last)| {
        last.next.clone().map(part)
    });
    parts.collect()
}

#[test]
fn small_rounds_in_one_pass_make_one_layer() {
    let (mut world, mut target) = (World::new(), Target::new());
    let mut rounds = Vec::new();
    for _ in 0..5 {
        appended(&mut world, 4);
        rounds.extend(
            pass(&world, target.complete, u32::MAX)
                .into_iter()
                .map(|(_, round)| round),
        );
        target.complete = world.newest_complete();
    }
    let all = Versions {
        runs: rounds.iter().flat_map(|round| round.runs.clone()).collect(),
        content: rounds.iter().flat_map(|round| round.content.clone()).collect(),
        ..rounds[0].clone()
    };
    let taken = target.store.take_archived(SEGMENT, &VersionCursor::default(), &all);
    taken.expect("a good disk");
    assert_eq!(target.store.segment(SEGMENT).expect("it is there").layers().len(), 1);
    target.check(&world);
}

#[test]
fn a_pass_does_not_go_on_after_a_restart_or_a_hole() {
    let (mut world, mut target) = (World::new(), Target::new());
    appended(&mut world, 30);
    let parts = pass(&world, Position::ZERO, 200);
    let take = |target: &Target, at: usize| target.store.take_archived(SEGMENT, &parts[at].0, &parts[at].1);
    take(&target, 0).expect("it begins");
    take(&target, 2).expect_err("one is missing");
    target.store = open(&target.disk).store;
    take(&target, 1).expect_err("the first is gone");
    (0..parts.len()).for_each(|at| take(&target, at).expect("in order"));
    target.complete = world.newest_complete();
    target.check(&world);
    // Its own passes are not hindered by those.
    appended(&mut world, 5);
    target.finish_pass(&world);
    assert_eq!(target.complete, world.newest_complete());
    target.check(&world);
}

#[test]
fn imported_images_become_layers_that_are_not_compacted_with_each_other() {
    let (world, target) = (World::new(), Target::new());
    let position = Position::new(world.path.epoch(), Lsn::from_raw(1));
    let page = |block: u32| (FORK.page(block), SentPage::from(noise(block.into())));
    for first in (0..160).step_by(40) {
        let mut from = VersionCursor::default();
        for blocks in [first..first + 25, first + 25..first + 40, 0..0] {
            let versions = crate::image_versions(blocks.map(page).collect(), position);
            target.store.take_archived(SEGMENT, &from, &versions).expect("in order");
            from = versions.next.unwrap_or_default();
        }
    }
    let store = open(&target.disk).store;
    let layers = store.segment(SEGMENT).expect("it is there").layers();
    assert_eq!(layers.len(), 4);
    assert!(crate::compaction::choose(&layers, &Default::default(), 3).is_none());
    let overlapping = [&layers[..], &layers[..1]].concat();
    assert!(crate::compaction::choose(&overlapping, &Default::default(), 3).is_some());
    let read = store.read_pages(SEGMENT, &world.path, position.lsn, FORK.page(0), 160);
    assert!(read.expect("pages") == Vec::from_iter((0..160).map(|block| page(block).1)));
}

//! A store that is filled with what another gave for an archive, against the naive model.

use units::Position;
use wire_format::message::{VersionCursor, Versions, VersionsAsked};

use super::copies::Target;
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

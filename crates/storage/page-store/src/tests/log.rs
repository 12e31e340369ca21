//! The log is given again as it came.

use units::{Lsn, Position};
use wire_format::Item;
use wire_format::log::LogAsked;

use super::toy::*;
use super::world::*;
use crate::ReadError;
use crate::key::{Key, Value};

fn asked(world: &World, after: Lsn, offset: u32) -> LogAsked {
    LogAsked {
        path: world.path.clone(),
        after,
        offset,
        through: world.last.lsn,
        bytes_max: 0,
    }
}

#[test]
fn a_record_that_is_longer_than_an_answer_comes_in_pieces() {
    let mut world = World::new();
    let long: Vec<u8> = (0..30_000_u32).map(|at| 20 + (at % 5) as u8 * (at % 2) as u8).collect();
    let long: Vec<u8> = long.chunks(2).flat_map(|pair| [pair[0] % 5, pair[1]]).collect();
    world.append(&[vec![1, 50], long.clone(), vec![2, 60]], 1);
    world.sync();
    world.store.write_memtables().expect("a good disk");
    let (mut record, mut whole, mut answers) = (Vec::new(), Vec::new(), 0);
    let (mut after, mut offset) = (Lsn::ZERO, 0);
    while after < world.last.lsn {
        let part = world
            .store
            .log(SEGMENT, &asked(&world, after, offset))
            .expect("the log");
        (after, offset, answers) = (part.through, 0, answers + 1);
        for item in part.items {
            match item {
                Item::Record { bytes, .. } => whole.push(bytes.to_vec()),
                Item::Fragment {
                    record_bytes,
                    offset: at,
                    bytes,
                    ..
                } => {
                    assert_eq!((record_bytes, at), (long.len() as u32, record.len() as u32));
                    record.extend_from_slice(&bytes);
                    offset = if record.len() < long.len() {
                        record.len() as u32
                    } else {
                        0
                    };
                }
                Item::Image { .. } => unreachable!("only records"),
            }
        }
    }
    assert!(8 <= answers, "{answers} answers");
    assert!(record == long);
    assert_eq!(whole, [vec![1, 50], vec![2, 60]]);
    world.check();
}

/// What lies below the materialization point is gone from layers, and nobody gets a part of it.
#[test]
fn log_below_the_materialize_point_is_refused_and_takes_no_room() {
    let mut world = World::new();
    let mut most = 0;
    for _ in 0..40 {
        appended(&mut world, 100);
        world.announce(20, true);
        world.upkeep();
        world.check();
        most = most.max(world.disk.bytes_used());
    }
    let refused = world
        .store
        .log(SEGMENT, &asked(&world, Lsn::from_raw(world.floor.raw() - 1), 0));
    assert_eq!(refused.err(), Some(ReadError::Collected(world.floor)));
    assert!(most < 400 << 10, "{most} bytes on the disk for six pages");
}

/// A flush may end in another part of the log than it begins in, and an answer may be full right there.
#[test]
fn an_answer_that_is_full_between_two_parts_of_the_log_lacks_nothing() {
    let mut world = World::new();
    let part_end = 1 << 22;
    world.last = Position::new(world.path.epoch(), Lsn::from_raw(part_end - 205));
    let parent = world.last;
    for flush in 0..40 {
        let records: Vec<Vec<u8>> = (0..10).map(|record| vec![flush % 6, 20 + record]).collect();
        world.append(&records, 1);
    }
    world.sync();
    let expected: Vec<u64> = (parent.lsn.raw() + 1..=world.last.lsn.raw()).collect();
    // Whatever it begins with, one of these answers ends with the part.
    for before in 0..200 {
        let mut ends = Vec::new();
        let mut after = Lsn::from_raw(part_end - before);
        let beginning = after;
        while after < world.last.lsn {
            let part = world.store.log(SEGMENT, &asked(&world, after, 0)).expect("the log");
            assert!(after < part.through, "an answer leads on");
            after = part.through;
            ends.extend(part.items.iter().map(|item| match item {
                Item::Record { end, .. } => end.raw(),
                other => unreachable!("only whole records: {other:?}"),
            }));
        }
        let wanted = expected.iter().filter(|end| beginning.raw() < **end);
        assert!(ends.iter().eq(wanted), "above {beginning}");
    }
}

#[test]
fn a_divided_record_is_whole_only_in_the_log() {
    let (mut world, record) = (World::new(), vec![3, 50, 1, 60, 2, 70, TRUNCATE, 5]);
    world.append(std::slice::from_ref(&record), 1);
    world.sync();
    world.store.write_memtables().expect("a good disk");
    let segment = world.store.segment(SEGMENT).expect("it is there");
    for block in 1..=3 {
        let key = Key::Page(FORK.page(block));
        let versions = segment.visible(&key, &world.path, Position::ZERO, Lsn::MAX, &world.store.blocks);
        let value = &versions.expect("a good disk")[0].value;
        assert!(matches!(value, Value::Delta { record, .. } if record.len() == 2));
    }
    let log = world.store.log(SEGMENT, &asked(&world, Lsn::ZERO, 0)).expect("the log");
    assert!(matches!(&log.items[..], [Item::Record { bytes, .. }] if *bytes == record));
    world.check();
}

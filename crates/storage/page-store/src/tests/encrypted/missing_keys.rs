//! A store that lacks the keys of one volume.

use units::Position;

use super::*;
use crate::{Horizon, ReadError};

fn assert_locked(world: &World) {
    let read = world
        .store
        .read_pages(SEGMENT, &world.path, world.last.lsn, FORK.page(0), 1);
    assert!(matches!(read, Err(ReadError::Key(_))), "{:?}", read.err());
    world.upkeep();
    assert!(world.store.damaged().is_empty());
}

#[test]
fn a_missing_key_loses_nothing_and_stops_no_other_volume() {
    let mut world = marked_world(1);
    let volumes = [volume(MAIN, 1, &[]), volume(b'o', 0, &[])];
    restart_without_keys(&mut world, Assignments::Volumes(volumes.clone().into()));
    let (segment, mut last) = (add_segment(&world.store, b'o'), Position::ZERO);
    for _ in 0..60 {
        for _ in 0..40 {
            let end = Position::new(world.path.epoch(), last.lsn.advanced_by(10));
            let batch = batch(end, std::mem::replace(&mut last, end), &[vec![1, 50]], 1);
            world.store.append(&[JournalEntry::Batch { segment, batch }]).unwrap();
        }
        world.store.sync().unwrap();
        let horizon = Horizon {
            path: world.path.clone(),
            durable: last,
            floor: last,
            recycle_through: last,
            discarded: None,
        };
        world.store.set_horizon(segment, horizon);
        assert_locked(&world);
        assert!(world.store.journal_bytes() < config().journal_retained_bytes_max);
    }
    assert!(0 < world.store.activity().relocated_bytes);
    assert!(
        world
            .store
            .read_pages(segment, &world.path, last.lsn, FORK.page(1), 1)
            .is_ok()
    );
    assert!(world.store.encryption_progress()[0].waiting_for.is_some());
    world.store.put_at_rest().unwrap();
    world.restart(Some(0));
    assert_locked(&world);

    assign(&world.store, volumes);
    write_markers(&mut world, 2);
    world.store.write_memtables().unwrap();
    world.restart(Some(0));
    world.check();
    check_batches(&world);
}

#[test]
fn an_old_key_file_causes_neither_damage_nor_unencrypted_writes() {
    let mut world = marked_world(2);
    activate(&world.store, 0);
    write_markers(&mut world, 1);
    restart_without_keys(&mut world, Assignments::Unencrypted);
    assert_locked(&world);
    let batch = world.model.batches[&world.last].clone();
    assert!(
        world
            .store
            .append(&[JournalEntry::Batch {
                segment: SEGMENT,
                batch
            }])
            .is_err()
    );
    activate(&world.store, 1);
    assert_locked(&world);
    activate(&world.store, 2);
    world.check();
    assert_gone(&world.disk, 0);
}

#[test]
fn a_running_volume_continues_while_its_new_key_is_missing() {
    let mut world = marked_world(1);
    activate(&world.store, 6);
    write_markers(&mut world, 5);
    world.check();
    assert_eq!(world.store.reencrypt(Throttle::NONE), Ok(false));
    let progress = world.store.encryption_progress().remove(0);
    assert!(0 < progress.pending_bytes && progress.waiting_for.is_some());
}

#[test]
fn a_segment_of_an_unknown_volume_can_be_removed() {
    let mut world = marked_world(1);
    restart_without_keys(&mut world, Assignments::Volumes([].into()));
    assert_locked(&world);
    world.store.append(&[JournalEntry::removal(SEGMENT)]).unwrap();
    world.store.sync().unwrap();
    world.upkeep();
    assert!(files(&world.disk, "layers").is_empty() && world.store.journal_bytes() < 1000);
}

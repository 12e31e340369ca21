//! A store that is put at rest leaves little to read, and nothing is lost wherever that is cut off.

use io::{Disk, MemoryDisk};

use super::toy::*;
use super::world::*;
use crate::journal_files::{FOLDER, Named, named};

/// What the next start reads of the journal: spares are not looked into.
fn bytes_to_read(disk: &MemoryDisk) -> u64 {
    let names = disk.list(FOLDER).expect("the folder").into_iter();
    let read = names.filter(|name| matches!(named(name), Some(Named::File(_))));
    read.map(|name| disk.length(&format!("{FOLDER}/{name}")).expect("a file"))
        .sum()
}

#[test]
fn the_next_start_reads_nothing_but_states_whatever_was_written() {
    let mut read = Vec::new();
    for flushes in [0, 3, 700] {
        let mut world = World::new();
        for _ in 0..2 {
            appended(&mut world, flushes);
            world.announce(0, true);
            world.store.put_at_rest().expect("a good disk");
            read.push(bytes_to_read(&world.disk));
            world.restart(Some(0));
            world.check();
        }
        appended(&mut world, 20);
        world.restart_scattered(flushes as u64);
        world.check();
    }
    assert!(read.iter().all(|bytes| *bytes == read[0]), "{read:?}");
    assert!(read[0] < config().journal_file_bytes / 16, "{read:?}");
}

#[test]
fn what_other_copies_may_ask_for_stays() {
    let mut world = World::new();
    appended(&mut world, 300);
    world.announce(0, false);
    world.store.put_at_rest().expect("a good disk");
    world.restart(Some(0));
    for (position, batch) in &world.model.batches {
        let given = world.store.read_batch(SEGMENT, *position).expect("a good disk");
        assert_eq!(given.as_ref(), Some(batch));
    }
    world.check();
}

#[test]
fn it_may_stop_anywhere_and_go_on_after_all() {
    let mut stops = 0;
    for end in 0.. {
        let mut world = World::new();
        appended(&mut world, 200);
        world.announce(0, true);
        world.disk.stop_after(Some(end));
        let rested = world.store.put_at_rest();
        let stopped = world.disk.has_stopped();
        world.disk.stop_after(None);
        assert!(rested.is_ok() || stopped, "{rested:?}");
        if !stopped {
            // Whoever puts it at rest does not append any more; if somebody did, nothing would be lost.
            appended(&mut world, 50);
        }
        match end % 3 {
            0 => world.restart(None),
            1 => world.restart(Some(0)),
            _ => world.restart_scattered(end),
        }
        world.check();
        appended(&mut world, 20);
        world.restart_scattered(end);
        world.check();
        stops += 1;
        if !stopped {
            break;
        }
    }
    assert!(10 < stops, "only {stops} ways to stop");
}

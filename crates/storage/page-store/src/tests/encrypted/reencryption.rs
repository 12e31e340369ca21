//! Switching encryption on, and rotating the key.

use std::collections::BTreeMap;

use encryption::{HEADER_BYTES, Purpose, Salt};
use units::Position;

use super::*;
use crate::ReadError;
use crate::tests::archived::pass;
use crate::tests::copies::Target;

#[test]
fn the_marker_is_in_no_file_once_nothing_is_pending() {
    let mut world = marked_world(0);
    write_markers(&mut world, 200);
    world.announce(100, true);
    world.upkeep();
    for place in ["layers/", "journal/0", "journal/spare"] {
        assert!(
            traces(&world.disk, 0).iter().any(|file| file.starts_with(place)),
            "{place}"
        );
    }
    for active in [1, 2] {
        activate(&world.store, active);
        write_markers(&mut world, 1);
        while 0 < pending_bytes(&world.store) {
            assert_eq!(world.store.reencrypt(Throttle::NONE), Ok(true));
            write_markers(&mut world, 2);
        }
        world.restart(Some(0));
        assert_eq!(pending_bytes(&world.store), 0);
        assert_gone(&world.disk, active - 1);
        world.check();
        check_batches(&world);
    }
    assert_gone(&world.disk, 0);
}

#[test]
fn a_power_cut_at_any_write_of_a_reencryption_loses_nothing() {
    for old in [0, 1] {
        for changes in 0.. {
            let mut world = marked_world(old);
            activate(&world.store, old + 1);
            world.disk.stop_after(Some(changes));
            while world.store.reencrypt(Throttle::NONE) == Ok(true) {}
            if !world.disk.has_stopped() {
                assert!(40 < changes && pending_bytes(&world.store) == 0, "{changes}");
                break;
            }
            world.restart_scattered(changes);
            world.check();
            complete(&world.store);
            world.restart(Some(0));
            assert_gone(&world.disk, old);
            world.check();
            check_batches(&world);
        }
    }
}

#[test]
fn no_salt_covers_two_contents_across_rewrites_and_crashes() {
    let mut world = marked_world(1);
    let sample = key(1).encrypt(Salt::random(), Purpose::Batch, b"", b"");
    let mut contents = BTreeMap::new();
    for round in 0..40 {
        // After a power cut, the same position is written with another record.
        world.append(&[vec![1, 20 + round]], round);
        for (_, bytes) in [files(&world.disk, "journal"), files(&world.disk, "layers")].concat() {
            let end = bytes.len();
            for at in memchr::memmem::find_iter(&bytes, &sample[..20]).filter(|at| at + sample.len() <= end) {
                let (header, content) = bytes[at..at + sample.len()].split_at(HEADER_BYTES);
                assert_eq!(
                    contents.entry(header.to_vec()).or_insert_with(|| content.to_vec()),
                    content
                );
            }
        }
        match round % 3 {
            0 => world.restart(Some(0)),
            _ => world.sync(),
        }
    }
    assert!(100 < contents.len());
}

#[test]
fn a_removed_segment_leaves_no_outdated_data() {
    let world = marked_world(0);
    world.store.append(&[JournalEntry::removal(SEGMENT)]).unwrap();
    world.store.sync().unwrap();
    activate(&world.store, 1);
    complete(&world.store);
    assert_gone(&world.disk, 0);
}

#[test]
fn blocks_are_encrypted_when_they_are_sent_and_when_they_arrive() {
    for (sender, bytes_max) in [(0, 500), (1, 500), (1, u32::MAX)] {
        let (world, target) = (marked_world(0), Target::new());
        activate(&world.store, sender);
        activate(&target.store, 2);
        for (from, versions) in pass(&world, Position::ZERO, bytes_max) {
            assert!(sender == 0 || memchr::memmem::find(&versions.content, &MARKER).is_none());
            target.store.take_archived(SEGMENT, &from, &versions).unwrap();
            assert_gone(&target.disk, sender);
        }
        world.check_store(&target.store, world.last.lsn);
    }
}

#[test]
fn an_unfinished_copy_with_an_outdated_key_is_cancelled() {
    let (parts, target) = (pass(&marked_world(0), Position::ZERO, 500), Target::new());
    target.store.take_archived(SEGMENT, &parts[0].0, &parts[0].1).unwrap();
    assert!(!files(&target.disk, "layers").is_empty());
    activate(&target.store, 1);
    complete(&target.store);
    assert!(files(&target.disk, "layers").is_empty());
    assert!(target.store.take_archived(SEGMENT, &parts[1].0, &parts[1].1).is_err());
}

#[test]
fn layers_stay_shared_where_the_keys_permit() {
    let mut world = marked_world(0);
    let assign_all = |store: &PageStore, source, clone| {
        assign(
            store,
            [
                volume(MAIN, source, &[]),
                volume(b'b', source, &[]),
                volume(b'c', clone, &[1]),
            ],
        )
    };
    assign_all(&world.store, 0, 0);
    let [backtrack, clone] = b"bc".map(|volume| add_segment(&world.store, volume));
    assert!(
        world
            .store
            .share_layers(&[(SEGMENT, backtrack), (SEGMENT, clone)])
            .iter()
            .all(Result::is_ok)
    );
    let count = world.store.status().layers_count;
    for (source, copies) in [(1, 1), (3, 2)] {
        assign_all(&world.store, source, 2);
        complete(&world.store);
        world.restart(Some(0));
        assert_eq!(files(&world.disk, "layers").len(), copies * count);
        let pages = |segment| {
            world
                .store
                .read_pages(segment, &world.path, world.last.lsn, FORK.page(0), BLOCKS)
                .unwrap()
        };
        assert!(pages(backtrack) == pages(SEGMENT) && pages(clone) == pages(SEGMENT));
        world.check();
    }
    let refused = world.store.share_layers(&[(SEGMENT, clone)]);
    assert!(
        matches!(refused[..], [Err(ReadError::Key(_))]),
        "the clone lacks the source's new key"
    );
}

#[test]
fn reencryption_waits_for_disk_space() {
    let mut world = marked_world(0);
    activate(&world.store, 1);
    let before = traces(&world.disk, 0);
    let nearly_full = Throttle {
        free_bytes: &|| Ok(10_000),
        ..Throttle::NONE
    };
    assert!(matches!(
        world.store.reencrypt(nearly_full),
        Err(ReadError::NeedsSpace(_))
    ));
    assert_eq!(traces(&world.disk, 0), before);

    // Something else takes the space after it was measured.
    world.disk.set_capacity(Some(1));
    assert!(matches!(
        world.store.reencrypt(Throttle::NONE),
        Err(ReadError::DiskFull { .. })
    ));
    world.check();
    world.disk.set_capacity(None);
    complete(&world.store);
    world.restart(Some(0));
    assert_gone(&world.disk, 0);
    world.check();
}

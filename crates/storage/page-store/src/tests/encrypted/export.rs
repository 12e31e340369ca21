//! Versions that go to a volume with other epochs and other keys.

use timeline::{Branch, Path};
use units::{Epoch, Position};
use wire_format::message::VersionCursor;
use wire_format::{CatalogKey, EncodedBatch};

use super::*;
use crate::tests::archived::asked;
use crate::tests::copies::Target;

/// Copies what the target lacks onto a new timeline, in one pass for each part, and returns the target's path.
fn transfer(world: &World, target: &mut Target, branches: &mut Vec<Branch>) -> Path {
    let label = Branch {
        epoch: Epoch::from_raw(100 + branches.len() as u64),
        parent: target.complete,
    };
    let mut next = Some(VersionCursor::default());
    while let Some(from) = next {
        let asked = asked(world, world.path.position_of(label.parent.lsn), from, 700);
        let mut part = world.store.export(SEGMENT, &asked, label).unwrap();
        assert!(part.runs.len() <= 1);
        next = part.next.take();
        target
            .store
            .take_archived(SEGMENT, &VersionCursor::default(), &part)
            .unwrap();
    }
    target.complete = Position::new(label.epoch, world.last.lsn);
    branches.push(label);
    Path::new(branches.clone()).unwrap()
}

fn assert_equal(world: &World, target: &Target, path: &Path) {
    for at in [world.floor, world.last.lsn] {
        let state = |store: &PageStore, path| {
            let pages = store.read_pages(SEGMENT, path, at, FORK.page(0), BLOCKS).unwrap();
            (pages, store.scan_catalog(SEGMENT, path, at, None, 100).unwrap())
        };
        assert!(
            state(&world.store, &world.path) == state(&target.store, path),
            "as of {at}"
        );
    }
    let header = target.store.flush_header(SEGMENT, path, world.last.lsn).unwrap();
    assert_eq!(header.end, target.complete);
    assert!(path.sees(header.previous));
}

#[test]
fn a_seed_and_a_catch_up_use_only_the_epochs_and_the_key_of_the_target() {
    for (source_key, target_key) in [(1, 2), (0, 2), (1, 0)] {
        let (mut world, mut target, mut branches) = (marked_world(source_key), Target::new(), Vec::new());
        activate(&target.store, target_key);
        for truncated_from in [4, 1] {
            world.append(&[vec![TRUNCATE, truncated_from]], 7);
            appended(&mut world, 3);
            world.branch(2);
            appended(&mut world, 3);
            world.announce(20, true);
            world.store.write_memtables().unwrap();
            write_markers(&mut world, 1);
            let path = transfer(&world, &mut target, &mut branches);
            assert_equal(&world, &target, &path);
        }
        assert_gone(&target.disk, source_key);
        assert!(!traces(&target.disk, target_key).is_empty());
    }
}

#[test]
fn the_later_of_two_epochs_with_a_version_at_one_lsn_prevails() {
    let (mut world, mut target) = (World::new(), Target::new());
    world.append(&[vec![1, 50]], 1);
    world.branch(0);
    world.store.write_memtables().unwrap();
    let mut batch = world.next_batch(&[vec![1, 51]], 6).batch().as_ref().clone();
    batch.header.as_mut().unwrap().catalog[0].lsn = batch.previous.lsn;
    world.append_batch(EncodedBatch::new(batch));
    world.sync();
    let path = transfer(&world, &mut target, &mut Vec::new());
    let entry = target
        .store
        .scan_catalog(SEGMENT, &path, world.last.lsn, None, 1)
        .unwrap()
        .remove(0);
    assert_eq!(
        (entry.key, entry.value),
        (CatalogKey::Blob("key/1".to_owned()), Some(Bytes::from_static(&[6])))
    );
}

//! Two segments that name the same layers: each has all of its own history, whatever becomes of the other.

use bytes::Bytes;
use io::Disk;
use timeline::{Branch, Path};
use units::{Epoch, Lsn, Position, SegmentId};

use super::toy::*;
use super::world::{World, appended};
use crate::sharing::MEMTABLES_AT_ONCE_MAX;
use crate::{Horizon, JournalEntry, ReadError, layer};

const HEIR: SegmentId = SegmentId::from_bytes([8; 16]);

fn journal(world: &World, entry: JournalEntry) {
    world.store.append(&[entry]).expect("room");
    world.store.sync().expect("a good disk");
}

/// A source with layers and a memtable, and an heir that leaves it a hundred flushes back. Answers with the heir's path.
fn forked() -> (World, Path) {
    let mut world = World::new();
    for _ in 0..10 {
        appended(&mut world, 37);
        world.announce(2000, true);
        world.upkeep();
    }
    let bytes = Bytes::from_static(b"heir");
    journal(&world, JournalEntry::State { segment: HEIR, bytes });
    let cut = Position::new(world.last.epoch, Lsn::from_raw(world.last.lsn.raw() - 1000));
    let floor = world
        .store
        .share_layers(&[(SEGMENT, HEIR)])
        .remove(0)
        .expect("a sound source");
    assert!(Lsn::ZERO < floor && floor <= cut.lsn, "{floor}");
    let branch = Branch {
        epoch: Epoch::from_raw(9),
        parent: cut,
    };
    let path = world.path.extended(branch).expect("a later reign");
    (world, path)
}

fn check_heir(world: &World, path: &Path) {
    let pages = world.store.read_pages(HEIR, path, Lsn::MAX, FORK.page(0), BLOCKS);
    for (block, page) in (0..).zip(pages.expect("the heir's pages")) {
        assert!(page == world.model.page(path, Lsn::MAX, block), "block {block}");
    }
}

fn files(world: &World) -> Vec<String> {
    world.disk.list(layer::FOLDER).expect("a folder")
}

#[test]
fn a_fork_copies_nothing_and_has_the_header_of_its_cut() {
    let (world, path) = forked();
    let status = world.store.status();
    assert_eq!(world.store.layer_bytes(HEIR), status.layer_file_bytes);
    assert_eq!(files(&world).len(), status.layers_count);
    check_heir(&world, &path);
    let header = world.store.flush_header(HEIR, &path, path.start().lsn);
    assert_eq!(header.expect("the log has it").end, path.start());
}

#[test]
fn an_heir_outlives_the_merges_the_removal_and_the_power_of_its_source() {
    let (mut world, path) = forked();
    world.recycle();
    world.check();
    check_heir(&world, &path);
    world.restart(Some(0));
    check_heir(&world, &path);
    journal(&world, JournalEntry::removal(SEGMENT));
    world.upkeep();
    world.restart(Some(0));
    check_heir(&world, &path);
    journal(&world, JournalEntry::removal(HEIR));
    world.upkeep();
    assert_eq!(files(&world), Vec::<String>::new(), "what nobody names is gone");
}

#[test]
fn a_source_outlives_what_its_heir_writes_and_materializes() {
    let (mut world, path) = forked();
    let mut last = path.start();
    for flush in 0..2000 {
        let end = Position::new(path.epoch(), last.lsn.advanced_by(10));
        let batch = batch(end, last, &[vec![(flush % 6) as u8, 77]], 1);
        world.model.batches.insert(end, batch.clone());
        journal(&world, JournalEntry::Batch { segment: HEIR, batch });
        last = end;
        if flush % 50 == 0 {
            let horizon = Horizon {
                path: path.clone(),
                durable: last,
                floor: last,
                recycle_through: last,
                discarded: None,
            };
            world.store.set_horizon(HEIR, horizon);
            world.upkeep();
        }
    }
    check_heir(&world, &path);
    journal(&world, JournalEntry::removal(HEIR));
    world.upkeep();
    world.restart(Some(0));
    world.check();
}

#[test]
fn rot_in_a_shared_layer_costs_both_their_votes_and_is_not_passed_on() {
    let (world, _) = forked();
    let file = format!("{}/{}", layer::FOLDER, files(&world)[0]);
    world.disk.flip_bit(&file, 9);
    assert_eq!(world.store.scrub(&|_| true).expect("the disk answers").damaged, 1);
    assert_eq!(world.store.damaged(), [SEGMENT, HEIR]);
    assert!(world.store.share_layers(&[(SEGMENT, HEIR)])[0].is_err());
}

#[test]
fn many_heirs_cost_the_disk_as_much_as_one_and_none_fails_for_another() {
    let (mut world, _) = forked();
    let heirs: Vec<SegmentId> = (20..30).map(|number| SegmentId::from_bytes([number; 16])).collect();
    for segment in heirs.iter().copied() {
        let bytes = Bytes::from_static(b"heir");
        journal(&world, JournalEntry::State { segment, bytes });
    }
    let (unknown, before) = (SegmentId::from_bytes([99; 16]), world.disk.changes());
    world.store.share_layers(&[(SEGMENT, HEIR)])[0]
        .as_ref()
        .expect("a sound source");
    let for_one = world.disk.changes() - before;
    let mut pairs = vec![(unknown, HEIR)];
    pairs.extend(heirs.iter().map(|heir| (SEGMENT, *heir)));
    let shared = world.store.share_layers(&pairs);
    assert_eq!(world.disk.changes() - before, 2 * for_one);
    assert_eq!(shared[0], Err(ReadError::UnknownSegment(unknown)));
    assert!(shared[1..].iter().all(Result::is_ok));
    world.restart(Some(0));
    for heir in heirs {
        assert_eq!(world.store.layer_bytes(heir), world.store.layer_bytes(SEGMENT));
    }
}

#[test]
fn more_memtables_than_are_synced_at_once_all_reach_their_heirs() {
    let mut world = World::new();
    let pairs = Vec::from_iter((100..170).map(|number| {
        let [source, heir] = [number, number + 80].map(|byte| SegmentId::from_bytes([byte; 16]));
        (source, heir)
    }));
    assert!(MEMTABLES_AT_ONCE_MAX < pairs.len(), "so few show nothing");
    let batch = world.next_batch(&[vec![1, 50]], 1);
    world.model.batches.insert(world.last, batch.clone());
    for segment in pairs.iter().flat_map(|(source, heir)| [*source, *heir]) {
        let bytes = Bytes::from_static(b"state");
        journal(&world, JournalEntry::State { segment, bytes });
    }
    // In one turn: the store writes no memtable out in between.
    let entries = Vec::from_iter(pairs.iter().map(|(segment, _)| JournalEntry::Batch {
        segment: *segment,
        batch: batch.clone(),
    }));
    world.store.append(&entries).expect("room");
    world.store.sync().expect("a good disk");
    assert_eq!(world.store.status().layers_count, 0);
    assert!(world.store.share_layers(&pairs).iter().all(Result::is_ok));
    world.disk.cut_power(0);
    world.store = open(&world.disk).store;
    let expected = world.model.page(&world.path, Lsn::MAX, 1);
    assert!(expected != units::Page::zeroed());
    for (_, heir) in pairs {
        let pages = world.store.read_pages(heir, &world.path, Lsn::MAX, FORK.page(1), 1);
        assert!(pages.expect("the heir's page")[0] == expected, "{heir}");
    }
}

//! Layers that lost something and are repaired from another store, against the naive model.

use bytes::Bytes;
use io::Disk;
use proptest::prelude::*;
use units::{Lsn, Position};
use wire_format::message::VersionsAsked;

use super::toy::*;
use super::world::*;
use crate::{Opened, ReadError, Repair};

/// Two stores that take the same log; each writes memtables and materializes when it pleases.
pub(super) struct Twins {
    pub(super) corrupted: World,
    pub(super) peer: World,
}

impl Twins {
    fn each(&mut self, mut act: impl FnMut(&mut World)) {
        act(&mut self.corrupted);
        act(&mut self.peer);
    }

    /// Three layers of several blocks in both. The peer has materialized further.
    fn new() -> Twins {
        let mut twins = Twins {
            corrupted: World::new(),
            peer: World::new(),
        };
        for _ in 0..3 {
            twins.each(|world| appended(world, 60));
            twins.corrupted.announce(300, false);
            twins.corrupted.store.write_memtables().expect("a good disk");
        }
        twins.each(|world| appended(world, 10));
        twins.peer.announce(100, false);
        twins.peer.store.write_memtables().expect("a good disk");
        twins.peer.upkeep();
        twins
    }

    fn layers(&self) -> Vec<String> {
        let names = self.corrupted.disk.list("layers").expect("a folder");
        names.into_iter().map(|name| format!("layers/{name}")).collect()
    }

    fn begin(&self) -> Option<Repair> {
        self.corrupted.store.begin_repair(SEGMENT).expect("a disk that answers")
    }

    /// How far a peer must have everything, and no further unless it has materialized more.
    fn enough(&self, repair: &Repair) -> Position {
        let newest = self.peer.newest_complete();
        let Some(through) = repair.needs_through(&self.peer.path) else {
            return newest;
        };
        let through = through.max(self.peer.floor);
        let mut ends = self.peer.model.batches.keys();
        let enough = ends.find(|end| through <= end.lsn && self.peer.path.sees(**end));
        enough.copied().unwrap_or(newest)
    }

    /// Everything that is wanted, in small pieces. Answers with the highest floor that was named.
    fn take_all(&self, repair: &mut Repair) -> Lsn {
        let mut floor = Lsn::ZERO;
        let through = self.enough(repair);
        while let Some(from) = repair.wants() {
            let asked = VersionsAsked {
                path: self.peer.path.clone(),
                after: Position::ZERO,
                from,
                until: Bytes::new(),
                bytes_max: 500,
                through,
                floor: Position::ZERO,
            };
            let versions = self.peer.store.versions(SEGMENT, &asked).expect("a sound store");
            floor = floor.max(versions.floor.lsn);
            self.corrupted.store.repair(repair, &versions).expect("a good disk");
        }
        floor
    }

    pub(super) fn repair(&mut self) {
        let mut repair = self.begin().expect("something to mend");
        let floor = self.take_all(&mut repair);
        assert!(
            self.corrupted.store.end_repair(repair).expect("a good disk"),
            "nothing else is lost"
        );
        assert!(self.corrupted.store.damaged().is_empty());
        self.corrupted.floor = self.corrupted.floor.max(floor);
    }

    /// It is as if nothing had been lost, also after materializing and after a restart.
    fn check(&mut self) {
        self.corrupted.check();
        let scrubbed = self.corrupted.store.scrub(&|_| true).expect("a good disk");
        assert_eq!(scrubbed.damaged, 0);
        self.corrupted.reopen();
        self.corrupted.check();
        self.corrupted.announce(0, true);
        self.corrupted.store.write_memtables().expect("a good disk");
        self.corrupted.upkeep();
        self.corrupted.check();
    }
}

fn found(twins: &Twins) -> u64 {
    twins
        .corrupted
        .store
        .scrub(&|_| true)
        .expect("a disk that answers")
        .damaged
}

#[test]
fn a_layer_with_a_flipped_bit_is_repaired_in_its_place() {
    let mut twins = Twins::new();
    let layer = twins.layers().remove(1);
    twins.corrupted.disk.flip_bit(&layer, 20);
    assert_eq!(found(&twins), 1);
    twins.repair();
    assert!(!twins.layers().contains(&layer), "its file is gone");
    twins.check();
}

/// Not only in memory: after a restart it still counts as lost, and is repaired then.
#[test]
fn what_a_restart_finds_corrupted_is_repaired_after_it() {
    let mut twins = Twins::new();
    let layers = twins.layers();
    twins.corrupted.disk.flip_bit(&layers[0], 20);
    assert_eq!(found(&twins), 1);
    // A part of one, and another as a whole.
    let end = twins.corrupted.disk.length(&layers[2]).expect("it is there");
    twins.corrupted.disk.flip_bit(&layers[2], end - 1);
    let Opened { store, segments } = open(&twins.corrupted.disk);
    assert!(!segments[0].vouches);
    twins.corrupted.store = store;
    twins.repair();
    twins.check();
}

/// A layer that has another one's bytes is sound by itself, and yet not what belongs there.
#[test]
fn a_start_tells_a_layer_by_its_number() {
    let mut twins = Twins::new();
    let layers = twins.layers();
    let other = twins.corrupted.disk.read_all(&layers[0]).expect("it is there");
    twins.corrupted.disk.truncate(&layers[1], 0).expect("a good disk");
    twins
        .corrupted
        .disk
        .write_at(&layers[1], 0, &other)
        .expect("a good disk");
    let Opened { store, segments } = open(&twins.corrupted.disk);
    assert!(!segments[0].vouches);
    twins.corrupted.store = store;
    twins.repair();
    twins.check();
}

#[test]
fn what_is_found_lost_while_it_is_repaired_is_repaired_too() {
    let mut twins = Twins::new();
    let layers = twins.layers();
    twins.corrupted.disk.flip_bit(&layers[0], 20);
    assert_eq!(found(&twins), 1);
    let mut repair = twins.begin().expect("something to mend");
    twins.take_all(&mut repair);
    twins.corrupted.disk.flip_bit(&layers[1], 20);
    assert_eq!(found(&twins), 1);
    assert!(!twins.corrupted.store.end_repair(repair).expect("a good disk"));
    assert_eq!(twins.corrupted.store.damaged(), [SEGMENT]);
    assert_eq!(twins.layers(), layers, "what came to nothing has left no file");
    twins.repair();
    twins.check();
}

/// Images made meanwhile would lack what is lost.
#[test]
fn nothing_is_folded_while_something_is_lost() {
    let mut twins = Twins::new();
    let layer = twins.layers().remove(0);
    twins.corrupted.disk.remove(&layer).expect("a good disk");
    twins.corrupted.store = open(&twins.corrupted.disk).store;
    for _ in 0..10 {
        twins.each(|world| appended(world, 60));
        twins.corrupted.announce(0, true);
        twins.corrupted.store.write_memtables().expect("a good disk");
        twins.corrupted.upkeep();
    }
    twins.repair();
    twins.check();
}

/// Nobody can say what it acknowledged.
#[test]
fn a_store_that_lost_log_before_it_was_opened_is_not_repaired() {
    let mut twins = Twins::new();
    let (file, end) = super::damage::written_file(&twins.corrupted.disk);
    twins.corrupted.disk.flip_bit(&file, end / 2);
    twins.corrupted.store = open(&twins.corrupted.disk).store;
    assert!(twins.begin().is_none());
    assert!(!twins.corrupted.store.is_repairable(SEGMENT));
}

#[test]
fn a_full_disk_leaves_everything_as_it_was() {
    let twins = Twins::new();
    let layers = twins.layers();
    twins.corrupted.disk.flip_bit(&layers[0], 20);
    assert_eq!(found(&twins), 1);
    let mut repair = twins.begin().expect("something to mend");
    twins.take_all(&mut repair);
    let used = twins.corrupted.disk.bytes_used();
    twins.corrupted.disk.set_capacity(Some(used));
    let ended = twins.corrupted.store.end_repair(repair);
    assert!(matches!(ended, Err(ReadError::DiskFull { .. })), "{ended:?}");
    twins.corrupted.disk.set_capacity(None);
    assert_eq!(twins.layers(), layers);
    assert_eq!(twins.corrupted.store.damaged(), [SEGMENT]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_support::scaled(30, 150)))]

    /// Whatever is written over whatever part of any layer, whenever it is found.
    #[test]
    fn any_damage_to_layers_is_repaired(
        damages in prop::collection::vec((any::<prop::sample::Index>(), any::<prop::sample::Index>(), prop::collection::vec(any::<u8>(), 1..3000)), 1..4),
        restart in any::<bool>(),
        later in 0..80usize,
        truncates in any::<bool>(),
    ) {
        let mut twins = Twins::new();
        let layers = twins.layers();
        for (which, at, garbage) in &damages {
            let layer = which.get(&layers);
            let length = twins.corrupted.disk.length(layer).expect("it is there");
            twins.corrupted.disk.write_at(layer, at.index(length as usize) as u64, garbage).expect("a good disk");
        }
        if restart {
            twins.corrupted.store = open(&twins.corrupted.disk).store;
        }
        found(&twins);
        twins.each(|world| {
            if truncates {
                world.append(&[vec![TRUNCATE, 3]], 1);
            }
            appended(world, later);
        });
        twins.peer.announce(50, false);
        twins.peer.store.write_memtables().expect("a good disk");
        twins.peer.upkeep();
        if !twins.corrupted.store.damaged().is_empty() {
            twins.repair();
        }
        twins.check();
    }
}

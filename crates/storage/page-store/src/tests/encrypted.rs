//! Encrypted stores, against the naive model and a search of their files.

mod export;
mod missing_keys;
mod reencryption;
mod tampering;

use bytes::Bytes;
use encryption::{Assignments, DataKey, Keyring, VolumeKeys};
use io::{Disk, MemoryDisk};
use units::{SegmentId, VolumeId};

use super::toy::*;
use super::world::*;
use crate::{JournalEntry, PageStore, Progress, Throttle};

/// The volume of [`SEGMENT`].
const MAIN: u8 = b's';
/// A record without repetitions, so compression leaves its first occurrence in a block as it is.
const MARKER: [u8; 12] = [0, 201, 1, 177, 2, 233, 3, 149, 4, 211, 5, 199];

fn key(number: u8) -> DataKey {
    DataKey::from_secret(&[number; 32])
}

/// The keys below `active` are retired unless they are inherited. Key zero stands for no encryption.
fn volume(name: u8, active: u8, inherited: &[u8]) -> (VolumeId, Option<VolumeKeys>) {
    let retired = (1..active).filter(|number| !inherited.contains(number));
    let keys = VolumeKeys {
        active: key(active).id(),
        inherited: inherited.iter().map(|number| key(*number).id()).collect(),
        retired: retired.map(|number| key(number).id()).collect(),
    };
    (VolumeId::from_bytes([name; 16]), (active != 0).then_some(keys))
}

fn assign<const N: usize>(store: &PageStore, volumes: [(VolumeId, Option<VolumeKeys>); N]) {
    store
        .config
        .keyring
        .update((1..6).map(key), Assignments::Volumes(volumes.into()));
}

fn activate(store: &PageStore, active: u8) {
    assign(store, [volume(MAIN, active, &[])]);
}

/// Restarts with these assignments, but without any key.
fn restart_without_keys(world: &mut World, assignments: Assignments) {
    world.store.config.keyring = Keyring::default();
    world.store.config.keyring.update([], assignments);
    world.restart(Some(0));
}

fn add_segment(store: &PageStore, volume: u8) -> SegmentId {
    let (segment, bytes) = (SegmentId::from_bytes([volume; 16]), Bytes::from(vec![volume]));
    store.append(&[JournalEntry::State { segment, bytes }]).unwrap();
    store.sync().unwrap();
    segment
}

fn write_markers(world: &mut World, flushes: u8) {
    for flush in 0..flushes {
        world.append(&[MARKER.to_vec()], flush);
        world.sync();
    }
}

/// The marker is in layers, in recycled journal files, in batches that only a peer needs, and in batches that are in no layer.
fn marked_world(active: u8) -> World {
    let mut world = World::new();
    activate(&world.store, active);
    write_markers(&mut world, 130);
    world.announce(100, true);
    world.upkeep();
    write_markers(&mut world, 10);
    world.store.write_memtables().unwrap();
    write_markers(&mut world, 3);
    world
}

fn files(disk: &MemoryDisk, folder: &str) -> Vec<(String, Vec<u8>)> {
    let names = disk
        .list(folder)
        .unwrap()
        .into_iter()
        .map(|name| format!("{folder}/{name}"));
    names
        .map(|name| (name.clone(), disk.read_all(&name).unwrap()))
        .collect()
}

/// The files that have data with this key. For key zero, those that have the marker.
fn traces(disk: &MemoryDisk, number: u8) -> Vec<String> {
    let id = key(number).id().bytes();
    let trace = if number == 0 { &MARKER[..] } else { &id };
    let all = [files(disk, "journal"), files(disk, "layers")].concat().into_iter();
    all.filter_map(|(name, bytes)| memchr::memmem::find(&bytes, trace).map(|_| name))
        .collect()
}

#[track_caller]
fn assert_gone(disk: &MemoryDisk, number: u8) {
    assert_eq!(traces(disk, number), [""; 0]);
}

fn pending_bytes(store: &PageStore) -> u64 {
    store
        .encryption_progress()
        .iter()
        .map(|volume| volume.pending_bytes)
        .sum()
}

#[track_caller]
fn complete(store: &PageStore) {
    while store.reencrypt(Throttle::NONE).unwrap()
        || 0 < pending_bytes(store) && store.maintain(&|| ()).unwrap() != Progress::Idle
    {}
    assert_eq!(pending_bytes(store), 0);
}

/// The journal has every batch that a peer may ask for.
fn check_batches(world: &World) {
    for (position, batch) in world
        .model
        .batches
        .iter()
        .filter(|(position, _)| world.recycled < **position)
    {
        assert_eq!(world.store.read_batch(SEGMENT, *position), Ok(Some(batch.clone())));
    }
}

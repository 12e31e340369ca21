use std::collections::BTreeSet;

use cluster_records::layout::Layout;
use cluster_records::records;
use control_api::clusters::Event;
use encryption::{KeySet, KeyUnavailable, Keyring};
use key_service::{KeyAccess, KeyEnvelope, MasterKey};
use metadata_store::volumes::VolumeLister;
use metadata_store::{MemoryStore, Store, Transaction};
use serde_json::json;
use units::VolumeId;

use super::*;

const VOLUME: VolumeId = VolumeId::from_bytes([1; 16]);

/// A directory whose cluster `main` has the ID `m`.
struct Host(Layout);

impl Host {
    fn new(name: &str) -> Host {
        let directory = std::env::temp_dir().join(format!("borealis-keys-{name}-{}", std::process::id()));
        std::fs::create_dir_all(&directory).unwrap();
        let cluster = json!({"format_version": 7, "cluster": "", "identity": {"id": "m"}, "port": 1,
            "storage": [], "instances": [], "stopped": []});
        std::fs::write(directory.join("cluster.json"), cluster.to_string()).unwrap();
        std::fs::write(directory.join("master"), "ab".repeat(32)).unwrap();
        Host(Layout::new(directory))
    }

    /// The version after a rotation of `previous`, and its keys.
    fn rotated(&self, previous: Option<&KeySet>) -> (KeyVersion, KeySet) {
        let keys = KeySet::generate(previous.iter().flat_map(|keys| keys.keys()).cloned());
        let (master, access) = (MasterKey::File(self.0.directory().join("master")), KeyAccess::default());
        let mut version = KeyVersion::new(KeyEnvelope::wrap(&master, &access, &keys).unwrap(), access);
        version.rotations_count = keys.older.len() as u64;
        (version, keys)
    }

    fn synchronize(&self, store: &MemoryStore, file: &mut KeyFile) {
        store::synchronize(&self.0, store, &mut VolumeLister::default(), file).unwrap();
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        std::fs::remove_dir_all(self.0.directory()).unwrap();
    }
}

fn put(store: &MemoryStore, key: &str, value: serde_json::Value) {
    let put = vec![(key.to_owned(), value.to_string())];
    store
        .commit(&Transaction {
            put,
            ..Transaction::default()
        })
        .unwrap();
}

fn plan_fork(store: &MemoryStore) {
    put(
        store,
        "descriptors/00000000000000000001/head",
        json!({"volume": VOLUME.to_string()}),
    );
    put(
        store,
        "clusters/main/state",
        json!({"revision": 1, "epoch": 1, "fork": 1, "abandoned": []}),
    );
}

fn replace(store: &MemoryStore, before: Option<&KeyVersion>, next: &KeyVersion) -> bool {
    let (before, event) = (
        before.cloned().map(KeyRecord::from),
        Event::now("main", "test", String::new()),
    );
    store::replace(store, "m", before.as_ref(), next.clone(), &event).unwrap()
}

#[test]
fn merging_in_any_order_keeps_every_key_and_drops_superseded_envelopes() {
    let host = Host::new("merge");
    let (first, keys) = host.rotated(None);
    let ((lost, _), (second, keys)) = (host.rotated(Some(&keys)), host.rotated(Some(&keys)));
    let third = host.rotated(Some(&keys)).0;
    let records = [
        first.relocated(&first.source()),
        first,
        lost.clone(),
        second,
        third.clone(),
    ]
    .map(KeyRecord::from);
    let expected = KeyRecord {
        current: third,
        divergent: vec![lost],
    };
    for mut permutation in 0..120 {
        let (mut rest, mut merged) = (records.to_vec(), None);
        for count in (1..=records.len()).rev() {
            merged = Some(rest.remove(permutation % count).merged(merged.as_ref()));
            permutation /= count;
        }
        assert_eq!(merged.as_ref(), Some(&expected));
    }
    assert_eq!(
        expected.data_keys(),
        BTreeSet::from_iter(records.iter().flat_map(KeyRecord::data_keys))
    );
}

#[test]
fn of_two_concurrent_rotations_one_is_refused() {
    let (host, store) = (Host::new("race"), MemoryStore::default());
    let (first, keys) = host.rotated(None);
    assert!(replace(&store, None, &first) && !replace(&store, None, &host.rotated(None).0));
    let completed = KeyVersion {
        is_complete: true,
        ..first.clone()
    };
    assert!(replace(&store, Some(&first), &completed) && !replace(&store, Some(&first), &completed));
    let winner = host.rotated(Some(&keys)).0;
    assert!(replace(&store, Some(&first), &winner));
    assert!(!replace(&store, Some(&first), &host.rotated(Some(&keys)).0));
    assert_eq!(store::read(&store).unwrap()["m"], winner.into());
}

#[test]
fn a_store_that_went_back_in_time_gets_the_keys_of_the_file() {
    let (host, store, mut file) = (Host::new("back"), MemoryStore::default(), KeyFile::default());
    replace(&store, None, &host.rotated(None).0);
    plan_fork(&store);
    host.synchronize(&store, &mut file);
    let (recovered, before) = (MemoryStore::default(), file.clone());
    host.synchronize(&recovered, &mut file);
    assert_eq!(file, before);
    assert_eq!(store::read(&recovered).unwrap(), store::read(&store).unwrap());
}

#[test]
fn a_host_without_its_key_file_writes_nothing_unencrypted() {
    let (host, store, keyring) = (Host::new("join"), MemoryStore::default(), Keyring::default());
    let mut file = KeyFile::load(&host.0).unwrap().unwrap();
    keyring.update([], file.assignments());
    assert_eq!(keyring.active_key(VOLUME), Err(KeyUnavailable::UnknownVolume(VOLUME)));
    let version = host.rotated(None).0;
    replace(&store, None, &version);
    plan_fork(&store);
    host.synchronize(&store, &mut file);
    keyring.update([], file.assignments());
    assert_eq!(
        keyring.active_key(VOLUME),
        Err(KeyUnavailable::MissingKey(version.active()))
    );
}

#[test]
fn the_keys_of_a_removed_cluster_outlast_its_segments_and_do_not_return() {
    let (host, store, mut file) = (Host::new("remove"), MemoryStore::default(), KeyFile::default());
    replace(&store, None, &host.rotated(None).0);
    plan_fork(&store);
    host.synchronize(&store, &mut file);
    let absent_host = file.clone();
    records::delete(&store, &["clusters/main/state".to_owned()]).unwrap();
    put(&store, "discarded/1", json!(1));
    store::record_removal(&store, "m").unwrap();
    host.synchronize(&store, &mut file);
    host.synchronize(&store, &mut KeyFile::missing());
    assert_eq!(file.assignments(), absent_host.assignments());
    assert_eq!(store::read(&store).unwrap(), file.clusters);

    records::delete(&store, &["discarded/1".to_owned()]).unwrap();
    for mut file in [file, absent_host] {
        host.synchronize(&store, &mut file);
        assert_eq!(file, KeyFile::default());
        assert!(store::read(&store).unwrap().is_empty());
    }
}

//! The contract of [`Store`], checked against every implementation.

use std::time::Duration;

use super::{folder, with_server};
use crate::changes::DELETIONS_MAX;
use crate::kv::{TRANSACTION_BYTES_MAX, TRANSACTION_OPERATIONS_MAX};
use crate::{Connection, MemoryStore, Outcome, RedbStore, Store, StoreError, Transaction};

/// Far longer than any wait that is to end with a change.
const PATIENCE: Duration = Duration::from_secs(60);

pub(super) fn transaction(expect: &[(&str, u64)], put: &[(&str, &str)], delete: &[&str]) -> Transaction {
    Transaction {
        expect: expect.iter().map(|&(key, at)| (key.to_owned(), at)).collect(),
        put: put.iter().map(|&(key, value)| (key.into(), value.into())).collect(),
        delete: delete.iter().map(|&key| key.to_owned()).collect(),
    }
}

pub(super) fn commit(store: &dyn Store, transaction: &Transaction) -> u64 {
    match store.commit(transaction).unwrap() {
        Outcome::Committed { revision } => revision,
        Outcome::Refused => panic!("{transaction:?} was refused"),
    }
}

pub(super) fn put(store: &dyn Store, key: &str, value: &str) -> u64 {
    commit(store, &transaction(&[], &[(key, value)], &[]))
}

fn a_read_returns_its_prefix_in_order(store: &dyn Store) {
    let first = commit(store, &transaction(&[], &[("r/b", "2"), ("r0", ""), ("r", "")], &[]));
    let second = put(store, "r/a", "\"ü\"\n");
    assert_eq!(second, first + 1);
    let snapshot = store.read("r/").unwrap();
    let entries = snapshot.entries.iter();
    let entries: Vec<_> = entries
        .map(|entry| (&*entry.key, &*entry.value, entry.revision))
        .collect();
    assert_eq!(entries, [("r/a", "\"ü\"\n", second), ("r/b", "2", first)]);
    assert_eq!((snapshot.revision, snapshot.revision_of("r/c")), (second, 0));
    assert_eq!(store.read("absent/").unwrap().revision, second);
}

fn a_commit_needs_all_its_conditions(store: &dyn Store) {
    let created = commit(store, &transaction(&[("c/a", 0)], &[("c/a", "1"), ("c/b", "1")], &[]));
    let before = store.read("").unwrap();
    for failing in [("c/b", 0), ("c/b", created + 1), ("c/c", created)] {
        let refused = transaction(&[("c/a", created), failing], &[("c/a", "2")], &["c/b"]);
        assert_eq!(store.commit(&refused).unwrap(), Outcome::Refused);
    }
    let without_effect = transaction(&[("c/a", created)], &[], &["c/c"]);
    assert_eq!(commit(store, &without_effect), created);
    assert_eq!(store.read("").unwrap(), before);

    commit(store, &transaction(&[("c/a", created)], &[], &["c/a"]));
    commit(store, &transaction(&[("c/a", 0)], &[("c/a", "1")], &[]));
    let outdated = store.commit(&transaction(&[("c/a", created)], &[], &[]));
    assert_eq!(
        outdated.unwrap(),
        Outcome::Refused,
        "a recreated key has a new revision"
    );
}

/// These values are not secrets, for which a connection would add a condition of its own.
fn the_limits_of_etcd_apply(store: &dyn Store) {
    let keys: Vec<String> = (0..=TRANSACTION_OPERATIONS_MAX)
        .map(|number| format!("keys/{number}"))
        .collect();
    let puts: Vec<(&str, &str)> = keys.iter().map(|key| (key.as_str(), "")).collect();
    let absent: Vec<(&str, u64)> = keys.iter().map(|key| (key.as_str(), 0)).collect();
    let long = "x".repeat(TRANSACTION_BYTES_MAX);
    for invalid in [
        transaction(&[], &puts[1..], &["keys/0"]),
        transaction(&absent, &[("keys/a", "")], &[]),
        transaction(&[], &[("keys/a", &long)], &[]),
        transaction(&[], &[("keys/a", "")], &["keys/a"]),
        transaction(&[], &[("", "")], &[]),
    ] {
        assert!(matches!(store.commit(&invalid), Err(StoreError::InvalidTransaction(_))));
    }
    assert_eq!(store.read("keys/").unwrap().entries, []);
    commit(store, &transaction(&absent[1..], &puts[1..], &[]));
    put(store, "keys/a", &long["keys/a".len()..]);
}

fn a_wait_ends_with_a_change_under_its_prefix(store: &dyn Store) {
    let written = put(store, "w/a", "1");
    assert!(store.wait("w/", written - 1, Duration::ZERO).unwrap());
    put(store, "w0", "1");
    assert!(!store.wait("w/", written, Duration::from_millis(20)).unwrap());
    for change in [transaction(&[], &[("w/a", "2")], &[]), transaction(&[], &[], &["w/a"])] {
        let after = store.read("w/").unwrap().revision;
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| store.wait("w/", after, PATIENCE));
            // The wait must end whether the change comes before it or during it. The pause makes the latter likely.
            std::thread::sleep(Duration::from_millis(20));
            commit(store, &change);
            assert!(waiting.join().unwrap().unwrap());
        });
    }
    let deleted = store.read("w/").unwrap().revision;
    assert!(!store.wait("w/", deleted, Duration::ZERO).unwrap());
    for _ in 0..=DELETIONS_MAX / TRANSACTION_OPERATIONS_MAX {
        let keys: Vec<String> = (0..TRANSACTION_OPERATIONS_MAX)
            .map(|number| format!("x/{number}"))
            .collect();
        let puts: Vec<(&str, &str)> = keys.iter().map(|key| (key.as_str(), "")).collect();
        commit(store, &transaction(&[], &puts, &[]));
        let deletes: Vec<&str> = keys.iter().map(String::as_str).collect();
        commit(store, &transaction(&[], &[], &deletes));
    }
    let is_noticed = store.wait("w/", deleted - 1, Duration::ZERO).unwrap();
    assert!(is_noticed, "a deletion is not missed, however long ago it was");
}

fn concurrent_increments_are_not_lost(store: &dyn Store) {
    let increment = || loop {
        let attempt = store.read("n").and_then(|snapshot| {
            let count: u32 = snapshot.get("n").map_or(0, |entry| entry.value.parse().unwrap());
            let next = (count + 1).to_string();
            store.commit(&transaction(&[("n", snapshot.revision_of("n"))], &[("n", &next)], &[]))
        });
        match attempt {
            Ok(Outcome::Committed { .. }) => break,
            Ok(Outcome::Refused) | Err(StoreError::Locked(_)) => {}
            Err(error) => panic!("{error}"),
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| (0..5).for_each(|_| increment()));
        }
    });
    assert_eq!(store.read("n").unwrap().entries[0].value, "15");
}

pub(super) fn check(store: &dyn Store) {
    a_read_returns_its_prefix_in_order(store);
    a_commit_needs_all_its_conditions(store);
    a_wait_ends_with_a_change_under_its_prefix(store);
    concurrent_increments_are_not_lost(store);
    the_limits_of_etcd_apply(store);
}

#[test]
fn the_memory_store_keeps_the_contract() {
    check(&MemoryStore::default());
}

#[test]
fn the_redb_store_keeps_the_contract() {
    let folder = folder("suite-redb");
    let store = RedbStore::open(&folder.file()).unwrap();
    check(&store);
    let before = store.read("").unwrap();
    drop(store);
    assert_eq!(RedbStore::open(&folder.file()).unwrap().read("").unwrap(), before);
}

#[tokio::test]
async fn a_connection_to_the_control_process_keeps_the_contract() {
    let folder = folder("suite-socket");
    let connection = Connection::new(&folder.socket(), &folder.file());
    with_server(&folder, async |_| {
        tokio::task::spawn_blocking(move || check(&connection)).await.unwrap()
    })
    .await;
}

#[test]
fn a_connection_without_the_control_process_keeps_the_contract() {
    let folder = folder("suite-file");
    drop(RedbStore::open(&folder.file()).unwrap());
    check(&Connection::new(&folder.socket(), &folder.file()));
}

//! Descriptors that take many keys: how they are split, staged and collected.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::cluster::{Cluster, NextDescriptor, Rejection};
use crate::message::Abandonment;
use crate::parts::{PART_BYTES_MAX, Parts, Patch};
use crate::{MemoryStore, Outcome, Snapshot, Store, StoreError, Transaction, descriptors, discarded};

const ABANDONMENT: Option<Abandonment> = Some(Abandonment {
    at_us: 1,
    end: 2,
    to: 3,
    is_superseded: false,
    upgrade_epoch: None,
});

/// A text in the shape of a descriptor, whose groups all differ from those of another `volume`.
pub(super) fn descriptor(volume: &str, groups_count: usize) -> String {
    let groups = (0..groups_count).map(|group| serde_json::json!({"group": group, "members": [volume, "],\"{"]}));
    let timelines = (1..=300).map(|epoch| serde_json::json!({"epoch": epoch}));
    let (groups, timelines): (Vec<_>, Vec<_>) = (groups.collect(), timelines.collect());
    let descriptor = serde_json::json!({"volume": volume, "timelines": timelines, "groups": groups});
    serde_json::to_string_pretty(&descriptor).unwrap()
}

#[test]
fn a_descriptor_has_a_head_a_part_for_each_group_and_chunks_of_timelines() {
    let parts = Parts::split(&descriptor("v", 2));
    let names: Vec<&str> = parts.0.keys().map(String::as_str).collect();
    let expected = "groups/00000000 groups/00000001 head timelines/00000000 timelines/00000001";
    assert_eq!(names.join(" "), expected);
    let head: serde_json::Value = serde_json::from_str(&parts.0["head"]).unwrap();
    assert_eq!(head, serde_json::json!({"volume": "v", "timelines": [], "groups": []}));
    let grown = parts.patch_to(&Parts::split(&descriptor("v", 3)));
    assert_eq!(grown.0.keys().collect::<Vec<_>>(), ["groups/00000002"]);
}

#[test]
fn every_short_text_is_joined_to_the_same_bytes() {
    let tokens = [
        "\"groups\":[",
        "\"unmade\":[",
        "[",
        "]",
        "{",
        "}",
        ",",
        " ",
        "\"",
        "\\",
        "ü",
    ];
    for mut number in 0..tokens.len().pow(5) {
        let mut text = "{".to_owned();
        for _ in 0..5 {
            text += tokens[number % tokens.len()];
            number /= tokens.len();
        }
        assert_eq!(Parts::split(&text).join(), Some(text));
    }
}

#[test]
fn an_invalid_descriptor_or_patch_changes_nothing() {
    let store = MemoryStore::default();
    let cluster = Cluster::main(&store);
    let too_long = "x".repeat(PART_BYTES_MAX + 1);
    assert!(cluster.plan(&too_long).is_err());
    assert_eq!(store.read("").unwrap().entries, []);
    let revision = cluster.create(0, "first").unwrap().revision;
    let before = store.read("").unwrap();
    for (name, text) in [
        ("head", None),
        ("head", Some(too_long)),
        ("other/00000000", Some(String::new())),
    ] {
        let patch = Patch([(name.to_owned(), text)].into());
        let swapped = cluster.compare_and_swap(0, revision, NextDescriptor::Patch(&patch));
        assert!(matches!(
            swapped,
            Err(Rejection::Store(StoreError::InvalidTransaction(_)))
        ));
    }
    assert_eq!(store.read("").unwrap(), before);
}

/// A store that calls `before_commit` with the number of each commit, which then fails if that does.
struct Intercepted<'a, F> {
    store: &'a MemoryStore,
    commits_count: AtomicUsize,
    before_commit: F,
}

impl<F: Fn(usize) -> Result<(), StoreError> + Send + Sync> Store for Intercepted<'_, F> {
    fn read(&self, prefix: &str) -> Result<Snapshot, StoreError> {
        self.store.read(prefix)
    }

    fn commit(&self, transaction: &Transaction) -> Result<Outcome, StoreError> {
        (self.before_commit)(self.commits_count.fetch_add(1, Ordering::Relaxed))?;
        self.store.commit(transaction)
    }

    fn wait(&self, prefix: &str, after: u64, timeout: Duration) -> Result<bool, StoreError> {
        self.store.wait(prefix, after, timeout)
    }
}

/// The steps in the life of a cluster whose descriptors need several transactions each.
fn step(store: &dyn Store, number: usize) -> Option<Result<(), Rejection>> {
    let (cluster, text) = (Cluster::main(store), |volume| descriptor(volume, 250));
    let changed = match number {
        0 => cluster.plan(&text("planned")).map(drop),
        1 => cluster.create(0, &text("created")).map(drop),
        2 => cluster
            .compare_and_swap(0, 1, NextDescriptor::Text(&text("swapped")))
            .map(drop),
        3 => cluster.plan_fork(0, &text("interrupted fork")),
        4 => cluster.plan_fork(0, &text("fork")),
        5 => cluster.adopt_fork(0, &text("fork"), ABANDONMENT),
        6 => cluster.change_abandoned(2, &text("swapped"), &text("repaired")),
        7 => cluster.remove().map_err(Rejection::from),
        8..=10 => discarded::forget(store, [1, 3, 4][number - 8]).map_err(Rejection::from),
        _ => return None,
    };
    Some(changed.and_then(|()| Ok(descriptors::collect(store)?)))
}

/// All descriptors that something refers to, after a check that the store has no others.
fn referenced(store: &MemoryStore) -> Vec<Option<String>> {
    descriptors::collect(store).unwrap();
    let cluster = Cluster::main(store);
    let mut texts = Vec::new();
    if let Ok(histories) = cluster.histories() {
        let fork = cluster.record().unwrap().fork;
        let load = |id| crate::update::update(store, |update| descriptors::load(update, id)).unwrap();
        texts.extend([histories.present.descriptor, histories.present.plan, fork.map(load)]);
        texts.extend(histories.left.into_iter().map(|volume| Some(volume.descriptor)));
    }
    texts.extend(
        discarded::list(store)
            .unwrap()
            .into_iter()
            .map(|volume| Some(volume.descriptor)),
    );
    let parts_count: usize = texts.iter().flatten().map(|text| Parts::split(text).0.len()).sum();
    assert_eq!(store.read("descriptors/").unwrap().entries.len(), parts_count);
    assert_eq!(store.read("unreferenced/").unwrap().entries, []);
    texts
}

fn copy_of(store: &MemoryStore) -> MemoryStore {
    let copy = MemoryStore::default();
    for entry in store.read("").unwrap().entries {
        super::suite::put(&copy, &entry.key, &entry.value);
    }
    copy
}

/// Runs each step with `disturb` before each of its commits in turn. `is_fatal` says whether the step may fail by that.
fn check_disturbed(is_fatal: bool, disturb: impl Fn(&MemoryStore, usize, usize) -> Result<(), StoreError> + Sync) {
    let store = MemoryStore::default();
    for number in 0.. {
        let (start, before) = (copy_of(&store), referenced(&store));
        let Some(undisturbed) = step(&store, number) else { break };
        undisturbed.unwrap();
        let after = referenced(&store);
        assert_ne!(before, after);
        for at in 0.. {
            let copy = copy_of(&start);
            let disturbed = Intercepted {
                store: &copy,
                commits_count: AtomicUsize::new(0),
                before_commit: |commit| disturb(&copy, commit, at),
            };
            let is_done = step(&disturbed, number).unwrap().is_ok();
            let found = referenced(&copy);
            let is_rolled_back = is_fatal && !is_done && found == before;
            assert!(found == after || is_rolled_back, "step {number}, commit {at}");
            if disturbed.commits_count.into_inner() <= at {
                break;
            }
        }
    }
    assert_eq!(referenced(&store), []);
}

#[test]
fn a_crash_before_any_commit_leaves_the_old_or_the_new_volumes_and_nothing_else() {
    check_disturbed(true, |_, commit, at| match commit < at {
        true => Ok(()),
        false => Err(StoreError::Failed("the process was killed".to_owned())),
    });
}

#[test]
fn a_collector_of_another_process_never_damages_a_descriptor() {
    check_disturbed(false, |store, commit, at| match commit == at {
        true => descriptors::collect(store),
        false => Ok(()),
    });
}

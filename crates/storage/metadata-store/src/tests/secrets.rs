//! The encryption of secrets, and the removal of their earlier values from the file.

use std::path::{Path, PathBuf};

use encryption::{DataKey, KeyId, KeySet};

use super::suite::{check, commit, put, transaction};
use super::{folder, with_server};
use crate::secrets::{self, Inventory, Plaintext};
use crate::{Connection, MemoryStore, Outcome, Store, StoreError, Transaction};

pub(super) const MARKER: &str = "marker-of-a-secret";

pub(super) fn set_key(stored: &dyn Store, key: Option<KeyId>) {
    let mut change = Transaction::default();
    secrets::set_key(stored, key, &mut change).unwrap();
    commit(stored, &change);
}

/// Returns the revision at which nothing is pending.
pub(super) fn reencrypt(stored: &dyn Store, keys: &KeySet) -> u64 {
    Inventory::read(stored).unwrap().reencrypt(stored, keys).unwrap();
    let inventory = Inventory::read(stored).unwrap();
    assert_eq!(inventory.pending_bytes(), 0);
    inventory.revision
}

pub(super) fn files_with_marker(directory: &Path) -> Vec<PathBuf> {
    let output = std::process::Command::new("grep")
        .args(["-rlF", MARKER])
        .arg(directory)
        .output();
    String::from_utf8(output.unwrap().stdout)
        .unwrap()
        .lines()
        .map(PathBuf::from)
        .collect()
}

#[test]
fn reencryption_is_invisible_to_clients_and_loses_no_concurrent_change() {
    let (stored, keys) = (MemoryStore::default(), KeySet::generate([DataKey::generate()]));
    let client = Plaintext {
        stored: &stored,
        find_key: &|id| Ok(keys.get(id).unwrap().clone()),
    };
    for number in 0..150 {
        put(&stored, &format!("api/{number:03}"), &MARKER.repeat(number * 10));
    }
    for key in [Some(keys.older[0].id()), Some(keys.active.id()), None] {
        set_key(&stored, key);
        let outdated = Inventory::read(&stored).unwrap();
        client
            .commit(&transaction(&[], &[("api/070", &format!("{key:?}"))], &[]))
            .unwrap();
        let before = client.read("api/").unwrap();
        outdated.reencrypt(&stored, &keys).unwrap();
        assert_ne!(Inventory::read(&stored).unwrap().pending_bytes(), 0);
        reencrypt(&stored, &keys);
        assert_eq!(client.read("api/").unwrap().entries, before.entries);

        let swap = transaction(
            &[("api/001", before.revision_of("api/001"))],
            &[("api/001", MARKER)],
            &[],
        );
        assert_ne!(client.commit(&swap).unwrap(), Outcome::Refused);
        assert_eq!(client.commit(&swap).unwrap(), Outcome::Refused);
        assert_eq!(format!("{:?}", stored.read("")).contains(MARKER), key.is_none());
    }
}

#[test]
fn a_secret_needs_its_key_and_cannot_be_moved_or_changed() {
    let (stored, key) = (MemoryStore::default(), DataKey::generate());
    set_key(&stored, Some(key.id()));
    let client = Plaintext {
        stored: &stored,
        find_key: &|_| Ok(key.clone()),
    };
    let keyless = Plaintext {
        stored: &stored,
        find_key: &|_| Err(StoreError::MissingKey(String::new())),
    };
    for name in ["events/1", "desired/1/cluster/head", "settings/1/index"] {
        keyless.commit(&transaction(&[], &[(name, "1")], &[])).unwrap();
        assert_eq!(keyless.read(name).unwrap().entries[0].value, "1");
    }
    for name in [
        "hosts/authority",
        "desired/1/settings/a",
        "settings/1/contents",
        "keys-of-a-later-release",
    ] {
        let change = transaction(&[], &[(name, MARKER)], &[]);
        assert!(matches!(keyless.commit(&change), Err(StoreError::MissingKey(_))));
        client.commit(&change).unwrap();
        assert!(matches!(keyless.read(name), Err(StoreError::MissingKey(_))));
    }
    let value = stored.read("hosts/authority").unwrap().entries.remove(0).value;
    let truncated = ("encrypted::".len()..value.len()).map(|length| ("hosts/authority", &value[..length]));
    for (name, value) in truncated.chain([("access/keys", &value[..])]) {
        put(&stored, name, value);
        assert!(matches!(client.read(name), Err(StoreError::Entry { .. })), "{value}");
    }
}

#[tokio::test]
async fn an_encrypted_file_keeps_the_contract_and_no_earlier_value() {
    let (folder, keys) = (folder("secrets"), KeySet::generate([]));
    let connection = Connection::new(&folder.socket(), &folder.file());
    let (store, directory) = (connection.clone(), folder.0.clone());
    let scenario = move || {
        put(&store, "access/keys", &MARKER.repeat(5000));
        std::fs::write(directory.join("metadata.superseded"), MARKER).unwrap();
        store.provide_keys(Ok(Some(&keys))).unwrap();
        set_key(&store, Some(keys.active.id()));
        let (revision, before) = (reencrypt(&store.raw(), &keys), store.raw().read("").unwrap());
        assert_eq!(files_with_marker(&directory).len(), 2);
        assert_eq!(store.purge(revision).unwrap(), None);
        assert_eq!(files_with_marker(&directory).len(), 0);
        assert_eq!(store.raw().read("").unwrap(), before);
        check(&store);
        store.read("").unwrap()
    };
    let served = with_server(&folder, async |_| tokio::task::spawn_blocking(scenario).await.unwrap()).await;
    assert!(
        connection.read("").unwrap() == served,
        "the new file has the later commits"
    );
}

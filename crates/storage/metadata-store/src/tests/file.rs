//! How the file is created, locked and shared between the control process and other callers.

use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixListener;
use std::time::Duration;

use tokio::io::AsyncWriteExt;

use super::suite::{put, transaction};
use super::{folder, with_server};
use crate::message::{ControlRequest, WAIT_MAX};
use crate::{Client, Connection, RedbStore, Store, StoreError};

#[test]
fn a_partly_created_file_is_replaced_and_only_its_owner_can_read_it() {
    let folder = folder("half");
    let file = folder.file();
    std::fs::write(file.with_extension("new"), "half of a store").unwrap();
    drop(RedbStore::open(&file).unwrap());
    assert!(!file.with_extension("new").exists());
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(RedbStore::open(&file).unwrap().read("").unwrap().entries, []);
}

#[test]
fn no_store_is_created_where_it_is_unknown_whether_one_exists() {
    let folder = folder("hidden");
    // Looking for a file below another file is an error, not an absence.
    let file = folder.0.join("file");
    std::fs::write(&file, "no directory").unwrap();
    let opened = RedbStore::open(&file.join("metadata.redb"));
    assert!(matches!(opened, Err(StoreError::Io { path, .. }) if path.ends_with("metadata.redb")));
}

#[test]
fn a_store_that_requires_unknown_features_is_refused() {
    let folder = folder("features");
    let set_header = |header| put(&RedbStore::open(&folder.file()).unwrap(), "header", header);
    set_header(r#"{"required_features": [], "of_a_later_release": 1}"#);
    set_header(r#"{"required_features": ["encryption"]}"#);
    assert!(matches!(RedbStore::open(&folder.file()), Err(StoreError::Features(_))));
    let read = Connection::new(&folder.socket(), &folder.file()).read("");
    assert!(matches!(read, Err(StoreError::Features(names)) if names == ["encryption"]));
}

#[test]
fn a_connection_creates_no_file_and_changes_none_by_reading() {
    let folder = folder("absent");
    let connection = Connection::new(&folder.socket(), &folder.file());
    let change = transaction(&[], &[("a", "1")], &[]);
    assert!(connection.read("").unwrap_err().is_unavailable());
    assert!(connection.commit(&change).unwrap_err().is_unavailable());
    assert!(!folder.file().exists());

    put(&RedbStore::open(&folder.file()).unwrap(), "a", "0");
    // A killed control process leaves its socket behind.
    drop(UnixListener::bind(folder.socket()).unwrap());
    let before = std::fs::read(folder.file()).unwrap();
    assert_eq!(connection.read("a").unwrap().entries[0].value, "0");
    assert!(std::fs::read(folder.file()).unwrap() == before);
}

#[test]
fn a_connection_reads_a_file_that_was_not_closed() {
    let (running, crashed) = (folder("running"), folder("crashed"));
    let store = RedbStore::open(&running.file()).unwrap();
    put(&store, "a", "1");
    std::fs::copy(running.file(), crashed.file()).unwrap();
    let read = Connection::new(&crashed.socket(), &crashed.file()).read("");
    assert_eq!(read.unwrap(), store.read("").unwrap());
}

#[test]
fn a_connection_does_not_bypass_a_control_process_that_hangs() {
    let folder = folder("hanging");
    drop(RedbStore::open(&folder.file()).unwrap());
    let _never_accepting = UnixListener::bind(folder.socket()).unwrap();
    let committed = Connection::new(&folder.socket(), &folder.file()).commit(&transaction(&[], &[("a", "1")], &[]));
    assert!(matches!(committed, Err(StoreError::Unreachable { .. })));
    assert_eq!(RedbStore::open(&folder.file()).unwrap().read("").unwrap().entries, []);
}

#[test]
fn a_locked_file_is_waited_for_but_not_forever() {
    let folder = folder("locked");
    let holder = RedbStore::open(&folder.file()).unwrap();
    let read = Connection::new(&folder.socket(), &folder.file()).read("");
    assert!(matches!(read, Err(StoreError::Locked(_))));
    std::thread::scope(|scope| {
        let starting = scope.spawn(|| RedbStore::open(&folder.file()));
        std::thread::sleep(Duration::from_millis(50));
        drop(holder);
        starting.join().unwrap().unwrap();
    });
}

#[tokio::test]
async fn waiting_connections_do_not_keep_others_out() {
    let folder = folder("waiting");
    with_server(&folder, async |client: Client| {
        let wait = ControlRequest::Wait {
            prefix: "jobs/".to_owned(),
            after: 0,
            timeout: WAIT_MAX,
        };
        let line = serde_json::to_string(&wait).unwrap() + "\n";
        let mut waiting = Vec::new();
        for _ in 0..8 {
            let mut stream = tokio::net::UnixStream::connect(folder.socket()).await.unwrap();
            stream.write_all(line.as_bytes()).await.unwrap();
            waiting.push(stream);
        }
        client.read().await.unwrap();
        let has_answer = |stream: &tokio::net::UnixStream| stream.try_read(&mut [0]).is_ok();
        assert!(
            !waiting.iter().any(has_answer),
            "the read was served while all of them waited"
        );
    })
    .await;
}

//! Files of format 1, as the earlier releases wrote them.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

use redb::{BackendError, Database, ReadableDatabase, ReadableTable, StorageBackend, TableDefinition};

use super::descriptors::descriptor;
use super::{folder, with_server};
use crate::file::migrate;
use crate::message::DesiredNodeState;
use crate::{Client, Connection, RedbStore, Store, StoreError};

const NUMBERS: TableDefinition<'_, &str, u64> = TableDefinition::new("numbers");

/// Writes the tables of format 1. The table of storage nodes did not exist before the first heartbeat.
fn write_format_1(file: &Path, numbers: &[(&str, u64)], texts: &[(&str, &str)], storage: &[(&str, &str)]) {
    let database = Database::create(file).unwrap();
    let write = database.begin_write().unwrap();
    for (name, number) in [("format_version", 1)].iter().chain(numbers) {
        write.open_table(NUMBERS).unwrap().insert(name, number).unwrap();
    }
    for (table, entries) in [("texts", texts), ("storage", storage)] {
        let table: TableDefinition<'_, &str, &str> = TableDefinition::new(table);
        for (name, text) in entries {
            write.open_table(table).unwrap().insert(name, text).unwrap();
        }
    }
    write.commit().unwrap();
}

/// A store with every kind of entry that format 1 has.
fn write_complete_sample(file: &Path) {
    let numbers = [
        ("epochs_given", 9),
        ("numbers_given", 4),
        ("epoch", 7),
        ("revision", 21),
        ("retention_seconds", 60),
        ("cluster/a1/exists", 1),
        ("cluster/a1/epoch", 9),
        ("cluster/a1/revision", 1),
    ];
    let abandoned = r#"{"number":2,"descriptor":"abandoned","leaving":{"at_us":1,"end":2,"to":3}}"#;
    let texts = [
        ("record", &*descriptor("main", 150)),
        ("writer_name", "instance-1"),
        ("writer_address", "127.0.0.1:1"),
        ("fork", "fork"),
        ("backtrack", r#"{"number":4,"volume":"v","epoch":5,"lsn":6}"#),
        ("backup_hold", r#"{"epoch":7,"lsn":8,"backlog_bytes":9}"#),
        ("left/00000000000000000002", abandoned),
        (
            "discarded/00000000000000000003",
            r#"{"number":3,"descriptor":"discarded"}"#,
        ),
        ("cluster/a1/plan", "plan"),
        ("cluster/a1/refusal", "too few"),
        ("cluster/a1/backup_hold", "null"),
        ("cluster/a1/wish/storage-1", r#""keep""#),
        ("cluster/a1/wish/storage-3", r#"{"replace":["y"]}"#),
    ];
    let storage = [
        (
            "storage-1",
            r#"{"zone":"a","address":"127.0.0.1:2","wish":{"replace":["x"]}}"#,
        ),
        ("storage-2", r#"{"zone":"b","address":"127.0.0.1:3","wish":"drain"}"#),
        ("storage-3", r#"{"zone":"c","address":"127.0.0.1:4","wish":"keep"}"#),
    ];
    write_format_1(file, &numbers, &texts, &storage);
}

#[tokio::test]
async fn everything_in_format_1_is_there_after_the_migration() {
    let folder = folder("format-1");
    write_complete_sample(&folder.file());
    with_server(&folder, async |main: Client| {
        let other = main.clone().of_cluster(Some("a1".to_owned()));
        let histories = main.histories().await.unwrap();
        let (volume, abandoned) = (histories.present, &histories.left[0]);
        assert_eq!((volume.epoch, volume.revision), (7, 21));
        assert_eq!(volume.descriptor, Some(descriptor("main", 150)));
        assert_eq!(
            (abandoned.number, &*abandoned.descriptor, abandoned.leaving.to),
            (2, "abandoned", 3)
        );
        assert_eq!(main.writer().await.unwrap().unwrap().address, "127.0.0.1:1");

        let (of_main, of_other) = (main.storage().await.unwrap(), other.storage().await.unwrap());
        assert_eq!((of_main.retention_seconds, of_main.backtrack), (Some(60), Some(4)));
        assert_eq!((of_main.backup_hold.unwrap().lsn, of_other.backup_hold), (8, None));
        assert_eq!(
            (&*of_main.nodes[1].zone, &*of_main.nodes[1].address),
            ("b", "127.0.0.1:3")
        );
        let states =
            [of_main, of_other].map(|roster| roster.nodes.into_iter().map(|node| node.wish).collect::<Vec<_>>());
        let replace = |segment: &str| DesiredNodeState::Replace(vec![segment.to_owned()]);
        assert_eq!(
            states[0],
            [replace("x"), DesiredNodeState::Drain, DesiredNodeState::Keep]
        );
        assert_eq!(
            states[1],
            [DesiredNodeState::Keep, DesiredNodeState::Drain, replace("y")]
        );

        assert_eq!(other.histories().await.unwrap().refusal.as_deref(), Some("too few"));
        let taken = other.take_epoch().await.unwrap();
        assert_eq!((taken.epoch, taken.plan.as_deref()), (10, Some("plan")));
        main.compare_and_swap(7, 21, "swapped".to_owned()).await.unwrap();
        main.plan_fork(7, "next fork".to_owned()).await.unwrap();
        let discarded = main.discarded().await.unwrap();
        let discarded: Vec<_> = discarded
            .iter()
            .map(|volume| (volume.number, &*volume.descriptor))
            .collect();
        assert_eq!(discarded, [(3, "discarded"), (5, "fork")]);
    })
    .await;
    assert_eq!(folder.file().metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let read = Database::open(folder.file()).unwrap();
    let numbers = read.begin_read().unwrap().open_table(NUMBERS).unwrap();
    let version = numbers.get("format_version").unwrap().unwrap().value();
    assert_eq!(version, 2, "earlier releases look here, and refuse the file");
}

#[tokio::test]
async fn the_epochs_of_the_first_release_are_not_assigned_again() {
    let folder = folder("format-1-first");
    write_format_1(
        &folder.file(),
        &[("epoch", 5), ("revision", 8)],
        &[("record", "first")],
        &[],
    );
    with_server(&folder, async |main: Client| {
        let other = main.of_cluster(Some("a1".to_owned()));
        other.add_cluster().await.unwrap();
        assert_eq!(other.take_epoch().await.unwrap().epoch, 6);
    })
    .await;
}

#[test]
fn a_file_that_cannot_be_converted_keeps_format_1() {
    for (name, text) in [("unknown", "1"), ("backtrack", "not JSON")] {
        let folder = folder("format-1-invalid");
        write_format_1(&folder.file(), &[], &[(name, text)], &[]);
        let opened = RedbStore::open(&folder.file());
        assert!(matches!(opened, Err(StoreError::Entry { name: found, .. }) if found == name));
        let read = Connection::new(&folder.socket(), &folder.file()).read("");
        assert!(matches!(read, Err(StoreError::Version(1))));
    }
}

#[test]
fn a_connection_does_not_migrate() {
    let folder = folder("format-1-connection");
    write_complete_sample(&folder.file());
    let connection = Connection::new(&folder.socket(), &folder.file());
    assert!(matches!(
        connection.commit(&Default::default()),
        Err(StoreError::Version(1))
    ));
    assert!(matches!(connection.read(""), Err(StoreError::Version(1))));
}

/// A file that takes only so many changes, which is what `kill -9` between two system calls leaves.
#[derive(Debug)]
struct KilledFile {
    file: File,
    changes_left: AtomicUsize,
}

impl KilledFile {
    fn change(&self, change: impl FnOnce(&File) -> io::Result<()>) -> io::Result<()> {
        match self.changes_left.load(Ordering::Relaxed).checked_sub(1) {
            Some(left) => {
                self.changes_left.store(left, Ordering::Relaxed);
                change(&self.file)
            }
            None => Err(io::Error::other("the process was killed")),
        }
    }
}

impl StorageBackend for KilledFile {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.file.metadata()?.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.file.read_exact_at(out, offset)?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        Ok(self.change(|file| file.set_len(len))?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.change(|_| Ok(()))?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.change(|file| file.write_all_at(data, offset))?)
    }
}

/// Whether the migration was complete before the process was killed.
fn migrate_until_killed(file: &Path, changes_count: usize) -> bool {
    let killed = KilledFile {
        file: File::options().read(true).write(true).open(file).unwrap(),
        changes_left: AtomicUsize::new(changes_count),
    };
    let opened = Database::builder().create_with_backend(killed);
    opened.is_ok_and(|database| migrate(&database).is_ok())
}

#[test]
fn a_migration_that_is_killed_at_any_write_is_completed_by_the_next_one() {
    let folder = folder("format-1-killed");
    let (original, file) = (folder.0.join("original"), folder.file());
    write_complete_sample(&original);
    std::fs::copy(&original, &file).unwrap();
    let expected = RedbStore::open(&file).unwrap().read("").unwrap();
    for changes_count in 0.. {
        std::fs::copy(&original, &file).unwrap();
        let is_complete = migrate_until_killed(&file, changes_count);
        migrate_until_killed(&file, changes_count);
        let found = RedbStore::open(&file).unwrap().read("").unwrap();
        assert!(found == expected, "killed after {changes_count} changes");
        if is_complete {
            assert!(10 < changes_count, "the migration was interrupted many times");
            break;
        }
    }
}

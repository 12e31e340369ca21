//! The store in one redb file, `metadata.redb`.
//!
//! Invariants:
//! - The file exists completely or not at all, and only its owner can read it.
//! - Only one process at a time has the file open for writing.
//! - After an I/O error, which redb never forgets, the file is opened again.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions, Permissions};
use std::io::ErrorKind;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, RwLock};
use std::time::{Duration, Instant};

use redb::backends::FileBackend;
use redb::{
    Database, DatabaseError, Durability, ReadOnlyDatabase, ReadTransaction, ReadableDatabase, ReadableTable,
    StorageError, TableDefinition, TableError, WriteTransaction,
};

use crate::changes::Changes;
use crate::error::{FORMAT_VERSION, StoreError};
use crate::header::Header;
use crate::keys;
use crate::kv::{Entry, Outcome, Snapshot, Store, Transaction};
use crate::metrics::SYNC_SECONDS;
use crate::migration::{self, Format1};

/// The file's own fields. Format 1 has its version in the same place, so that every release can reject a newer file.
const NUMBERS: TableDefinition<'_, &str, u64> = TableDefinition::new("numbers");
const VERSION: &str = "format_version";
const REVISION: &str = "store_revision";
const LAST_DELETION: &str = "last_deletion";
/// Each key with its revision and its value.
const ENTRIES: TableDefinition<'_, &str, (u64, &str)> = TableDefinition::new("entries");
/// The other tables of format 1.
const TEXTS: TableDefinition<'_, &str, &str> = TableDefinition::new("texts");
const STORAGE: TableDefinition<'_, &str, &str> = TableDefinition::new("storage");

const OWNER_ONLY: u32 = 0o600;
/// How long [`RedbStore::open`] waits for the file's lock, which a [`crate::Connection`] may hold for one call.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between two attempts to get the lock.
pub(crate) const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(10);
/// The limit of redb's page cache, whose default is 1 GiB.
const CACHE_BYTES: usize = 64 << 20;

/// A store in a file, which stays locked until the store is dropped.
#[derive(Debug)]
pub struct RedbStore {
    file: PathBuf,
    /// `None` while the file cannot be opened again.
    database: RwLock<Option<Database>>,
    /// Held during a commit, so that commits are published in order. Locked before `database` and `changes`.
    committing: Mutex<()>,
    changes: Changes,
}

impl RedbStore {
    /// Opens the file, after creating it or migrating it from an earlier format if necessary. It waits a few seconds for
    /// another process to release the file. When this returns, the file and its name are durable.
    pub fn open(file: &Path) -> Result<RedbStore, StoreError> {
        // An error is not an absence: an empty store must not replace one that is inaccessible at the moment.
        if !file.try_exists().map_err(io(file))? {
            create(file, 0, &[])?;
        }
        // The process that created an existing file may have died before it synced the name.
        sync_name(file)?;
        let began = Instant::now();
        let database = loop {
            match open_database(file) {
                Err(StoreError::Locked(_)) if began.elapsed() < LOCK_TIMEOUT => std::thread::sleep(LOCK_RETRY_INTERVAL),
                opened => break opened?,
            }
        };
        std::fs::set_permissions(file, Permissions::from_mode(OWNER_ONLY)).map_err(io(file))?;
        migrate(&database)?;
        RedbStore::of(file, database)
    }

    /// Creates a file that has these entries at this revision. It must not exist yet.
    pub(crate) fn create_with(
        file: &Path,
        revision: u64,
        entries: &[(String, String)],
    ) -> Result<RedbStore, StoreError> {
        if file.try_exists().map_err(io(file))? {
            return Err(io(file)(ErrorKind::AlreadyExists.into()));
        }
        create(file, revision, entries)?;
        RedbStore::open(file)
    }

    /// Opens a file that exists in the current format, without waiting for its lock.
    pub(crate) fn open_existing(file: &Path) -> Result<RedbStore, StoreError> {
        RedbStore::of(file, open_database(file)?)
    }

    /// Reads a prefix of an existing file. The file is written only if it needs recovery after a crash.
    pub(crate) fn read_existing(file: &Path, prefix: &str) -> Result<Snapshot, StoreError> {
        let database = match ReadOnlyDatabase::open(file) {
            Err(DatabaseError::RepairAborted) => return RedbStore::open_existing(file)?.read(prefix),
            opened => opened.map_err(open_error(file))?,
        };
        let transaction = begin_read(&database)?;
        require_current_format(&transaction)?;
        Ok(read_prefix(&transaction, prefix)?)
    }

    /// Replaces the file with one that has the same entries and revisions, but no free pages with earlier values.
    pub(crate) fn rewrite(&mut self, file: &Path) -> Result<(), StoreError> {
        self.database = Some(replace(file, &self.read("")?)?).into();
        if let Err(error) = sync_name(file) {
            // A power failure could bring the old file back, so no further commit may be acknowledged.
            tracing::error!(%error, "metadata.rewrite: the process ends");
            std::process::abort();
        }
        Ok(())
    }

    /// A number that changes with every commit of this process.
    pub(crate) fn last_commit(&self) -> u64 {
        self.changes.revision()
    }

    fn of(file: &Path, database: Database) -> Result<RedbStore, StoreError> {
        let transaction = begin_read(&database)?;
        require_current_format(&transaction)?;
        Ok(RedbStore {
            changes: Changes::after_deletion(number(&transaction, LAST_DELETION)?),
            committing: Mutex::default(),
            file: file.to_owned(),
            database: Some(database).into(),
        })
    }

    fn with_database<T>(&self, work: impl FnOnce(&Database) -> Result<T, redb::Error>) -> Result<T, StoreError> {
        let open = || self.database.read().expect("no thread panics with the lock");
        if open().is_none() {
            self.reopen()?;
        }
        let outcome = open().as_ref().map_or(Err(redb::Error::PreviousIo), work);
        if let Err(error @ (redb::Error::Io(_) | redb::Error::PreviousIo)) = &outcome {
            let failure = self.reopen().err().map(tracing::field::display);
            tracing::warn!(%error, failure, "metadata.reopen");
        }
        Ok(outcome?)
    }

    fn reopen(&self) -> Result<(), StoreError> {
        let mut database = self.database.write().expect("no thread panics with the lock");
        ::io::reserve::release();
        // The old one has the file's lock.
        *database = None;
        let reopened = database.insert(open_database(&self.file)?);
        // A commit that has failed may be in the file nevertheless.
        let transaction = begin_read(reopened)?;
        let revision = number(&transaction, REVISION)?;
        if self.changes.revision() < revision {
            self.changes.forget_through(number(&transaction, LAST_DELETION)?);
            self.changes.publish(revision, Vec::new());
        }
        Ok(())
    }

    fn apply(&self, database: &Database, transaction: &Transaction) -> Result<Outcome, redb::Error> {
        let write = begin_write(database)?;
        let (mut numbers, mut entries) = (write.open_table(NUMBERS)?, write.open_table(ENTRIES)?);
        for (key, expected) in &transaction.expect {
            if entries.get(key.as_str())?.map_or(0, |entry| entry.value().0) != *expected {
                return Ok(Outcome::Refused);
            }
        }
        let mut deleted = Vec::new();
        for key in &transaction.delete {
            if entries.remove(key.as_str())?.is_some() {
                deleted.push(key.clone());
            }
        }
        let before = numbers.get(REVISION)?.map_or(0, |field| field.value());
        if deleted.is_empty() && transaction.put.is_empty() {
            return Ok(Outcome::Committed { revision: before });
        }
        let revision = before + 1;
        for (key, value) in &transaction.put {
            entries.insert(key.as_str(), (revision, value.as_str()))?;
        }
        numbers.insert(REVISION, revision)?;
        if !deleted.is_empty() {
            numbers.insert(LAST_DELETION, revision)?;
        }
        drop((numbers, entries));
        let began = Instant::now();
        write.commit()?;
        SYNC_SECONDS.observe_duration(began.elapsed());
        self.changes.publish(revision, deleted);
        Ok(Outcome::Committed { revision })
    }
}

impl Store for RedbStore {
    fn read(&self, prefix: &str) -> Result<Snapshot, StoreError> {
        self.with_database(|database| read_prefix(&begin_read(database)?, prefix))
    }

    fn commit(&self, transaction: &Transaction) -> Result<Outcome, StoreError> {
        transaction.validate()?;
        let _committing = self.committing.lock().expect("no thread panics with the lock");
        self.with_database(|database| self.apply(database, transaction))
    }

    fn wait(&self, prefix: &str, after: u64, timeout: Duration) -> Result<bool, StoreError> {
        self.changes.wait(prefix, after, timeout, || self.read(prefix))
    }
}

pub(crate) fn io(path: &Path) -> impl FnOnce(std::io::Error) -> StoreError + '_ {
    move |error| StoreError::Io {
        path: path.to_owned(),
        error,
    }
}

pub(crate) fn remove_if_present(file: &Path) -> Result<(), StoreError> {
    match std::fs::remove_file(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(io(file)),
    }
}

fn open_error(file: &Path) -> impl FnOnce(DatabaseError) -> StoreError + '_ {
    move |error| match error {
        // Two readers exclude each other if one belongs to a release with redb 4.
        DatabaseError::DatabaseAlreadyOpen | DatabaseError::LockProtocolMismatch => StoreError::Locked(file.to_owned()),
        DatabaseError::Storage(StorageError::Io(error)) => io(file)(error),
        error => StoreError::Database(error.into()),
    }
}

fn open_database(file: &Path) -> Result<Database, StoreError> {
    let opened = Database::builder().set_cache_size(CACHE_BYTES).open(file);
    opened.map_err(open_error(file))
}

/// Creates a store under another name and renames it, so that a crash leaves a complete file or none.
fn create(file: &Path, revision: u64, entries: &[(String, String)]) -> Result<(), StoreError> {
    // The directory's lock keeps two processes from creating the store at once, of which one would replace the other's.
    let directory = file.parent().filter(|parent| !parent.as_os_str().is_empty());
    let directory = directory.unwrap_or(Path::new("."));
    let lock = File::open(directory).map_err(io(directory))?;
    lock.lock().map_err(io(directory))?;
    if file.try_exists().map_err(io(file))? {
        return Ok(());
    }
    let entries = entries.iter().map(|(key, value)| Entry {
        key: key.clone(),
        value: value.clone(),
        revision,
    });
    replace(
        file,
        &Snapshot {
            revision,
            entries: entries.collect(),
        },
    )
    .map(drop)
}

/// The new database is locked before it gets its name.
fn replace(file: &Path, content: &Snapshot) -> Result<Database, StoreError> {
    let new = file.with_extension("new");
    remove_if_present(&new)?;
    let mut options = OpenOptions::new();
    options.read(true).write(true).create_new(true).mode(OWNER_ONLY);
    let backend = FileBackend::new(options.open(&new).map_err(io(&new))?);
    let created = Database::builder()
        .set_cache_size(CACHE_BYTES)
        .create_with_backend(backend);
    let database = created.map_err(open_error(&new))?;
    initialize(&database, content)?;
    File::open(&new).and_then(|file| file.sync_all()).map_err(io(&new))?;
    std::fs::rename(&new, file).map_err(io(file))?;
    Ok(database)
}

fn initialize(database: &Database, content: &Snapshot) -> Result<(), redb::Error> {
    let write = begin_write(database)?;
    let (mut numbers, mut entries) = (write.open_table(NUMBERS)?, write.open_table(ENTRIES)?);
    numbers.insert(VERSION, FORMAT_VERSION)?;
    numbers.insert(REVISION, content.revision)?;
    numbers.insert(LAST_DELETION, content.revision)?;
    for entry in &content.entries {
        entries.insert(entry.key.as_str(), (entry.revision, entry.value.as_str()))?;
    }
    drop((numbers, entries));
    Ok(write.commit()?)
}

/// Converts a file of format 1. One transaction replaces all tables and the version, so a crash leaves either format whole.
pub(crate) fn migrate(database: &Database) -> Result<(), StoreError> {
    let transaction = begin_read(database)?;
    if number(&transaction, VERSION)? != 1 {
        return Ok(());
    }
    let entries = migration::convert(read_format_1(&transaction)?)?;
    drop(transaction);
    replace_format_1(database, &entries)?;
    tracing::info!(from = 1, to = FORMAT_VERSION, keys = entries.len(), "metadata.migrate");
    Ok(())
}

fn read_format_1(transaction: &ReadTransaction) -> Result<Format1, redb::Error> {
    let texts = |table| -> Result<BTreeMap<String, String>, redb::Error> {
        let mut texts = BTreeMap::new();
        let table: redb::ReadOnlyTable<&str, &str> = match transaction.open_table(table) {
            Err(TableError::TableDoesNotExist(_)) => return Ok(texts),
            table => table?,
        };
        for found in table.iter()? {
            let (name, text) = found?;
            texts.insert(name.value().to_owned(), text.value().to_owned());
        }
        Ok(texts)
    };
    let mut numbers = BTreeMap::new();
    for found in transaction.open_table(NUMBERS)?.iter()? {
        let (name, number) = found?;
        numbers.insert(name.value().to_owned(), number.value());
    }
    numbers.remove(VERSION);
    Ok(Format1 {
        numbers,
        texts: texts(TEXTS)?,
        storage: texts(STORAGE)?,
    })
}

fn replace_format_1(database: &Database, converted: &BTreeMap<String, String>) -> Result<(), redb::Error> {
    const FIRST_REVISION: u64 = 1;
    let write = begin_write(database)?;
    write.delete_table(TEXTS)?;
    write.delete_table(STORAGE)?;
    let (mut numbers, mut entries) = (write.open_table(NUMBERS)?, write.open_table(ENTRIES)?);
    numbers.retain(|_, _| false)?;
    numbers.insert(VERSION, FORMAT_VERSION)?;
    numbers.insert(REVISION, FIRST_REVISION)?;
    for (key, value) in converted {
        entries.insert(key.as_str(), (FIRST_REVISION, value.as_str()))?;
    }
    drop((numbers, entries));
    Ok(write.commit()?)
}

/// Syncs the names of the file and of its directory.
pub(crate) fn sync_name(file: &Path) -> Result<(), StoreError> {
    let directories = file.ancestors().skip(1).take(2);
    for directory in directories.filter(|directory| !directory.as_os_str().is_empty()) {
        let synced = File::open(directory).and_then(|directory| directory.sync_all());
        synced.map_err(io(directory))?;
    }
    Ok(())
}

fn begin_read(database: &impl ReadableDatabase) -> Result<ReadTransaction, redb::Error> {
    Ok(database.begin_read()?)
}

fn begin_write(database: &Database) -> Result<WriteTransaction, redb::Error> {
    let mut write = database.begin_write()?;
    write.set_durability(Durability::Immediate)?;
    Ok(write)
}

/// One of the file's own fields; 0 if it is absent.
fn number(transaction: &ReadTransaction, name: &str) -> Result<u64, redb::Error> {
    match transaction.open_table(NUMBERS) {
        Err(TableError::TableDoesNotExist(_)) => Ok(0),
        numbers => Ok(numbers?.get(name)?.map_or(0, |field| field.value())),
    }
}

fn require_current_format(transaction: &ReadTransaction) -> Result<(), StoreError> {
    match number(transaction, VERSION)? {
        FORMAT_VERSION => {}
        other => return Err(StoreError::Version(other)),
    }
    Header::of(&read_prefix(transaction, keys::HEADER)?)?.require_supported()
}

fn read_prefix(transaction: &ReadTransaction, prefix: &str) -> Result<Snapshot, redb::Error> {
    let mut entries = Vec::new();
    for found in transaction.open_table(ENTRIES)?.range(prefix..)? {
        let (key, stored) = found?;
        if !key.value().starts_with(prefix) {
            break;
        }
        let (revision, value) = stored.value();
        entries.push(Entry {
            key: key.value().to_owned(),
            value: value.to_owned(),
            revision,
        });
    }
    let revision = number(transaction, REVISION)?;
    Ok(Snapshot { revision, entries })
}

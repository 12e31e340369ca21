//! The one file of the metadata store.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Instant;

use redb::{Database, Durability, ReadableDatabase, ReadableTable, TableDefinition};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::metrics::SYNC_SECONDS;

/// Version of what is in the file.
pub const FORMAT_VERSION: u64 = 1;
const NUMBERS: TableDefinition<'_, &str, u64> = TableDefinition::new("numbers");
const TEXTS: TableDefinition<'_, &str, &str> = TableDefinition::new("texts");
/// The storage nodes: name and entry.
const STORAGE: TableDefinition<'_, &str, &str> = TableDefinition::new("storage");
const VERSION: &str = "format_version";

/// Why the store cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The file cannot be opened, read or written.
    #[error("metadata store: {0}")]
    Database(#[from] redb::Error),
    /// The file or its folder cannot be made, synced or named.
    #[error("metadata store, {path}: {error}")]
    Io {
        /// What it was about.
        path: PathBuf,
        /// What the operating system says.
        error: std::io::Error,
    },
    /// It was written by another build.
    #[error(
        "the metadata store has format version {0}, this build reads version {FORMAT_VERSION}; pg_dump with the other build moves the data"
    )]
    Version(u64),
    /// What it keeps of a storage node, or of a cluster, is not what this program writes.
    #[error("metadata store: its entry of {name} cannot be understood: {error}")]
    Entry {
        /// Of what.
        name: String,
        /// Why.
        error: String,
    },
}

fn database(error: impl Into<redb::Error>) -> StoreError {
    StoreError::Database(error.into())
}

fn io(path: &Path) -> impl FnOnce(std::io::Error) -> StoreError + '_ {
    move |error| StoreError::Io {
        path: path.to_owned(),
        error,
    }
}

/// Makes an empty store.
fn make(file: &Path) -> Result<(), StoreError> {
    let new = file.with_extension("new");
    match std::fs::remove_file(&new) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(io(&new)(error)),
        _ => {}
    }
    let store = Store {
        database: Database::create(&new).map_err(database)?,
    };
    store.change(|change| change.set_number(VERSION, FORMAT_VERSION))?;
    drop(store);
    File::open(&new).and_then(|file| file.sync_all()).map_err(io(&new))?;
    std::fs::rename(&new, file).map_err(io(file))
}

/// Syncs the names of the file and of the folder that it is in.
fn sync_name(file: &Path) -> Result<(), StoreError> {
    let folders = file.ancestors().skip(1).take(2);
    for folder in folders.filter(|folder| !folder.as_os_str().is_empty()) {
        File::open(folder)
            .and_then(|folder| folder.sync_all())
            .map_err(io(folder))?;
    }
    Ok(())
}

/// The value of an entry in JSON.
pub(crate) fn parsed<T: DeserializeOwned>(name: &str, text: &str) -> Result<T, StoreError> {
    serde_json::from_str(text).map_err(|error| StoreError::Entry {
        name: name.to_owned(),
        error: error.to_string(),
    })
}

/// The inverse.
pub(crate) fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("an entry has only strings, numbers and lists")
}

/// A change that is being made.
pub(crate) struct Change<'a> {
    numbers: redb::Table<'a, &'static str, u64>,
    texts: redb::Table<'a, &'static str, &'static str>,
}

impl Change<'_> {
    /// Zero if there is none.
    pub(crate) fn number(&self, name: &str) -> Result<u64, StoreError> {
        Ok(self
            .numbers
            .get(name)
            .map_err(database)?
            .map_or(0, |value| value.value()))
    }

    pub(crate) fn set_number(&mut self, name: &str, value: u64) -> Result<(), StoreError> {
        self.numbers.insert(name, value).map(drop).map_err(database)
    }

    /// Adds one to a number, and answers with the sum.
    pub(crate) fn count(&mut self, name: &str) -> Result<u64, StoreError> {
        let next = self.number(name)? + 1;
        self.set_number(name, next).map(|()| next)
    }

    pub(crate) fn has_text(&self, name: &str) -> Result<bool, StoreError> {
        Ok(self.texts.get(name).map_err(database)?.is_some())
    }

    pub(crate) fn text(&self, name: &str) -> Result<Option<String>, StoreError> {
        Ok(self
            .texts
            .get(name)
            .map_err(database)?
            .map(|text| text.value().to_owned()))
    }

    /// Answers with the text that was there.
    pub(crate) fn replace_text(&mut self, name: &str, text: &str) -> Result<Option<String>, StoreError> {
        let before = self.texts.insert(name, text).map_err(database)?;
        Ok(before.map(|text| text.value().to_owned()))
    }

    pub(crate) fn take_text(&mut self, name: &str) -> Result<Option<String>, StoreError> {
        let before = self.texts.remove(name).map_err(database)?;
        Ok(before.map(|text| text.value().to_owned()))
    }

    /// Removes every number and text whose name begins so.
    pub(crate) fn remove_under(&mut self, prefix: &str) -> Result<(), StoreError> {
        self.numbers
            .retain(|name, _| !name.starts_with(prefix))
            .map_err(database)?;
        self.texts.retain(|name, _| !name.starts_with(prefix)).map_err(database)
    }
}

/// The store. Every change is synced before it returns.
pub(crate) struct Store {
    database: Database,
}

impl Store {
    /// Opens the file, or makes it. It is made under another name first: a crash leaves a whole file or none. When this
    /// returns, the file and its name are durable.
    pub(crate) fn open(file: &Path) -> Result<Store, StoreError> {
        // An error is not an absence: no empty store takes the place of one that cannot be looked at just now.
        if !file.try_exists().map_err(io(file))? {
            make(file)?;
        }
        // Again for one that was there: the process that made it may not have come so far.
        sync_name(file)?;
        let store = Store {
            database: Database::open(file).map_err(database)?,
        };
        match store.number(VERSION)? {
            Some(FORMAT_VERSION) => Ok(store),
            other => Err(StoreError::Version(other.unwrap_or(0))),
        }
    }

    /// Makes all of a change, or none of it.
    pub(crate) fn change<T>(
        &self,
        change: impl FnOnce(&mut Change<'_>) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let mut transaction = self.database.begin_write().map_err(database)?;
        transaction.set_durability(Durability::Immediate).map_err(database)?;
        let outcome = change(&mut Change {
            numbers: transaction.open_table(NUMBERS).map_err(database)?,
            texts: transaction.open_table(TEXTS).map_err(database)?,
        })?;
        let began = Instant::now();
        transaction.commit().map_err(database)?;
        SYNC_SECONDS.observe_duration(began.elapsed());
        Ok(outcome)
    }

    pub(crate) fn number(&self, name: &str) -> Result<Option<u64>, StoreError> {
        let transaction = self.database.begin_read().map_err(database)?;
        match transaction.open_table(NUMBERS) {
            Ok(table) => Ok(table.get(name).map_err(database)?.map(|value| value.value())),
            Err(redb::TableError::TableDoesNotExist(_)) => Ok(None),
            Err(error) => Err(database(error)),
        }
    }

    pub(crate) fn text(&self, name: &str) -> Result<Option<String>, StoreError> {
        let transaction = self.database.begin_read().map_err(database)?;
        match transaction.open_table(TEXTS) {
            Ok(table) => Ok(table.get(name).map_err(database)?.map(|value| value.value().to_owned())),
            Err(redb::TableError::TableDoesNotExist(_)) => Ok(None),
            Err(error) => Err(database(error)),
        }
    }

    /// The texts whose names begin so, in the order of their names.
    pub(crate) fn texts_under(&self, prefix: &str) -> Result<Vec<String>, StoreError> {
        let transaction = self.database.begin_read().map_err(database)?;
        let mut found = Vec::new();
        for entry in transaction
            .open_table(TEXTS)
            .map_err(database)?
            .range(prefix..)
            .map_err(database)?
        {
            let (name, text) = entry.map_err(database)?;
            if !name.value().starts_with(prefix) {
                break;
            }
            found.push(text.value().to_owned());
        }
        Ok(found)
    }

    /// Every storage node's name and entry.
    pub(crate) fn storage(&self) -> Result<Vec<(String, String)>, StoreError> {
        let transaction = self.database.begin_read().map_err(database)?;
        let table = match transaction.open_table(STORAGE) {
            Ok(table) => table,
            Err(redb::TableError::TableDoesNotExist(_)) => return Ok(Vec::new()),
            Err(error) => return Err(database(error)),
        };
        let mut nodes = Vec::new();
        for entry in table.iter().map_err(database)? {
            let (name, entry) = entry.map_err(database)?;
            nodes.push((name.value().to_owned(), entry.value().to_owned()));
        }
        Ok(nodes)
    }

    /// Keeps a storage node's entry.
    pub(crate) fn keep_storage(&self, name: &str, entry: &str) -> Result<(), StoreError> {
        self.change_storage(|table| table.insert(name, entry).map(|_| ()))
    }

    /// Forgets a storage node.
    pub(crate) fn forget_storage(&self, name: &str) -> Result<(), StoreError> {
        self.change_storage(|table| table.remove(name).map(|_| ()))
    }

    fn change_storage(
        &self,
        change: impl FnOnce(&mut redb::Table<'_, &'static str, &'static str>) -> Result<(), redb::StorageError>,
    ) -> Result<(), StoreError> {
        let mut transaction = self.database.begin_write().map_err(database)?;
        transaction.set_durability(Durability::Immediate).map_err(database)?;
        change(&mut transaction.open_table(STORAGE).map_err(database)?).map_err(database)?;
        transaction.commit().map_err(database)
    }
}

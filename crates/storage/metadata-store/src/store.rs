//! The one file of the metadata store.

use std::path::Path;
use std::time::Instant;

use redb::{Durability, ReadableDatabase, ReadableTable, TableDefinition};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::metrics::SYNC_SECONDS;

pub(crate) use crate::error::StoreError;
const NUMBERS: TableDefinition<'_, &str, u64> = TableDefinition::new("numbers");
const TEXTS: TableDefinition<'_, &str, &str> = TableDefinition::new("texts");
/// The storage nodes: name and entry.
const STORAGE: TableDefinition<'_, &str, &str> = TableDefinition::new("storage");

fn database(error: impl Into<redb::Error>) -> StoreError {
    StoreError::Database(error.into())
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
    pub(crate) kv: crate::RedbStore,
}

impl Store {
    /// Opens the file, or makes it. It is made under another name first: a crash leaves a whole file or none. When this
    /// returns, the file and its name are durable.
    pub(crate) fn open(file: &Path) -> Result<Store, StoreError> {
        Ok(Store {
            kv: crate::RedbStore::open(file)?,
        })
    }

    /// Makes all of a change, or none of it.
    pub(crate) fn change<T>(
        &self,
        change: impl FnOnce(&mut Change<'_>) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let mut transaction = self.kv.database.begin_write().map_err(database)?;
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
        let transaction = self.kv.database.begin_read().map_err(database)?;
        match transaction.open_table(NUMBERS) {
            Ok(table) => Ok(table.get(name).map_err(database)?.map(|value| value.value())),
            Err(redb::TableError::TableDoesNotExist(_)) => Ok(None),
            Err(error) => Err(database(error)),
        }
    }

    pub(crate) fn text(&self, name: &str) -> Result<Option<String>, StoreError> {
        let transaction = self.kv.database.begin_read().map_err(database)?;
        match transaction.open_table(TEXTS) {
            Ok(table) => Ok(table.get(name).map_err(database)?.map(|value| value.value().to_owned())),
            Err(redb::TableError::TableDoesNotExist(_)) => Ok(None),
            Err(error) => Err(database(error)),
        }
    }

    /// The texts whose names begin so, in the order of their names.
    pub(crate) fn texts_under(&self, prefix: &str) -> Result<Vec<String>, StoreError> {
        let transaction = self.kv.database.begin_read().map_err(database)?;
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
        let transaction = self.kv.database.begin_read().map_err(database)?;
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
        let mut transaction = self.kv.database.begin_write().map_err(database)?;
        transaction.set_durability(Durability::Immediate).map_err(database)?;
        change(&mut transaction.open_table(STORAGE).map_err(database)?).map_err(database)?;
        transaction.commit().map_err(database)
    }
}

//! Tables of JSON records under `api/rds/` in the metadata store.

use std::collections::BTreeMap;
use std::marker::PhantomData;

use anyhow::Result;
use api_service::Host;
use cluster_records::records;
use metadata_store::Transaction;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The records of one type, by their names.
pub(crate) struct Table<T> {
    prefix: &'static str,
    record: PhantomData<T>,
}

impl<T: Serialize + DeserializeOwned> Table<T> {
    /// The table whose keys begin with `prefix`.
    pub(crate) const fn new(prefix: &'static str) -> Table<T> {
        Table {
            prefix,
            record: PhantomData,
        }
    }

    pub(crate) fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    pub(crate) fn get(&self, host: &Host, name: &str) -> Result<Option<T>> {
        Ok(records::get(&host.home.store()?, &self.key(name))?.map(|(record, _)| record))
    }

    pub(crate) fn list(&self, host: &Host) -> Result<BTreeMap<String, T>> {
        let prefix = self.key("");
        let entries = records::read(&host.home.store()?, &prefix)?;
        entries
            .iter()
            .map(|entry| Ok((entry.key[prefix.len()..].to_owned(), records::parse(entry)?)))
            .collect()
    }

    /// Creates, changes or deletes a record, which is `None` if it is absent. `change` may be called several times.
    pub(crate) fn update<R>(
        &self,
        host: &Host,
        name: &str,
        change: impl FnMut(&mut Option<T>) -> Result<R>,
    ) -> Result<R> {
        records::update(&host.home.store()?, &self.key(name), change)
    }

    /// Deletes a record if it exists.
    pub(crate) fn delete(&self, host: &Host, name: &str) -> Result<()> {
        records::delete(&host.home.store()?, &[self.key(name)])
    }
}

/// Commits the transaction that `prepare` fills, and repeats both while one of its conditions does not hold.
pub(crate) fn transact<R>(host: &Host, prepare: impl FnMut(&mut Transaction) -> Result<R>) -> Result<R> {
    records::transact(&host.home.store()?, prepare)
}

//! JSON records in the metadata store.

use anyhow::{Context, Result};
use control_api::error;
use metadata_store::{Entry, Outcome, Store, StoreError, Transaction};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The deletions of one transaction, which stays below etcd's limit of 128 operations.
const DELETIONS_MAX: usize = 100;
/// How often [`transact`] reads records that others keep changing.
const ATTEMPTS_MAX: usize = 64;

/// The entries whose keys begin with `prefix`, in the order of their keys.
pub fn read(store: &dyn Store, prefix: &str) -> Result<Vec<Entry>> {
    Ok(store.read(prefix).map_err(explain)?.entries)
}

/// The record under exactly this key, and its revision.
pub fn get<T: DeserializeOwned>(store: &dyn Store, key: &str) -> Result<Option<(T, u64)>> {
    let entry = read(store, key)?.into_iter().find(|entry| entry.key == key);
    entry.map(|entry| Ok((parse(&entry)?, entry.revision))).transpose()
}

/// The records whose keys begin with `prefix`, in the order of their keys.
pub fn list<T: DeserializeOwned>(store: &dyn Store, prefix: &str) -> Result<Vec<T>> {
    read(store, prefix)?.iter().map(parse).collect()
}

/// Creates, changes or deletes a record, which is `None` if it is absent. `change` runs again after a concurrent change.
pub fn update<T: Serialize + DeserializeOwned, R>(
    store: &dyn Store,
    key: &str,
    mut change: impl FnMut(&mut Option<T>) -> Result<R>,
) -> Result<R> {
    let encode = |record: &Option<T>| record.as_ref().map(serde_json::to_string).transpose();
    transact(store, |transaction| {
        let (mut record, revision) = get(store, key)?.unzip();
        let previous = encode(&record)?;
        let result = change(&mut record)?;
        transaction.expect.push((key.to_owned(), revision.unwrap_or(0)));
        match encode(&record)? {
            next if next == previous => {}
            Some(next) => transaction.put.push((key.to_owned(), next)),
            None => transaction.delete.push(key.to_owned()),
        }
        Ok(result)
    })
}

/// Commits the transaction that `prepare` fills, and repeats both while one of its conditions does not hold.
pub fn transact<R>(store: &dyn Store, mut prepare: impl FnMut(&mut Transaction) -> Result<R>) -> Result<R> {
    for _ in 0..ATTEMPTS_MAX {
        let mut transaction = Transaction::default();
        let result = prepare(&mut transaction)?;
        let changes_nothing = transaction.put.is_empty() && transaction.delete.is_empty();
        if changes_nothing || try_commit(store, &transaction)?.is_some() {
            return Ok(result);
        }
    }
    Err(error!(Busy, "other processes keep changing the same record"; "try again").into())
}

/// Decodes an entry. The error does not quote it, because it may hold credentials.
pub fn parse<T: DeserializeOwned>(entry: &Entry) -> Result<T> {
    let unfit = || {
        error!(
            Corruption,
            "the metadata store's record {} cannot be decoded", entry.key
        )
    };
    serde_json::from_str(&entry.value).ok().with_context(unfit)
}

/// Commits a transaction and returns its revision, or `None` if one of its conditions does not hold.
pub fn try_commit(store: &dyn Store, transaction: &Transaction) -> Result<Option<u64>> {
    Ok(match store.commit(transaction).map_err(explain)? {
        Outcome::Committed { revision } => Some(revision),
        Outcome::Refused => None,
    })
}

/// The same, where a condition that does not hold is an error.
pub fn commit(store: &dyn Store, transaction: &Transaction) -> Result<u64> {
    let revision = try_commit(store, transaction)?;
    revision.context(error!(Busy, "another process has changed the same record"; "try again"))
}

/// Deletes any number of keys, in as many transactions as that takes.
pub fn delete(store: &dyn Store, keys: &[String]) -> Result<()> {
    keys.chunks(DELETIONS_MAX).try_for_each(|keys| {
        let transaction = Transaction {
            delete: keys.to_vec(),
            ..Transaction::default()
        };
        commit(store, &transaction).map(drop)
    })
}

/// Gives an error of the store its code and its hint.
pub fn explain(error: StoreError) -> control_api::Error {
    match error.is_unavailable() {
        true if matches!(error, StoreError::MissingKey(_)) => {
            error!(Unavailable, "{error}"; "make the master key available, and run `borealis up`")
        }
        true if matches!(error, StoreError::Unavailable(_)) => {
            error!(Unavailable, "{error}"; "`borealis metadata` shows its members")
        }
        true => error!(Unavailable, "{error}"; "`borealis status` shows whether the control process runs"),
        false => error!(Internal, "{error}"),
    }
}

//! The two records of a set of files in the metadata store: a small index that every host polls, and the contents.
//!
//! Invariant: both change in one transaction, so no host sees half of a change.

use std::collections::BTreeMap;

use anyhow::Result;
use cluster_records::records;
use metadata_store::{Store, Transaction};
use serde::{Deserialize, Serialize};

use super::version::Version;

/// The encoded size of a set's contents, which leaves room for the index in one transaction.
pub(super) const CONTENTS_BYTES_MAX: usize = 1 << 20;

/// The contents of files by their names.
pub(super) type Contents = BTreeMap<String, Vec<u8>>;

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Index {
    /// Zero if the store does not have the record.
    #[serde(skip)]
    revision: u64,
    /// The latest generation of the cluster that a publisher has known.
    pub(super) generation: u64,
    pub(super) files: BTreeMap<String, Version>,
    /// What each host reports about the files that it cannot share.
    pub(super) problems: BTreeMap<String, Vec<String>>,
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Encoded {
    Text(String),
    Bytes(Vec<u8>),
}

/// The keys of the index and of the contents.
pub(super) fn keys(scope: &str) -> [String; 2] {
    ["index", "contents"].map(|record| format!("settings/{scope}/{record}"))
}

impl Index {
    pub(super) fn read(store: &dyn Store, scope: &str) -> Result<Index> {
        let (index, revision) = records::get::<Index>(store, &keys(scope)[0])?.unwrap_or_default();
        Ok(Index { revision, ..index })
    }

    pub(super) fn exists(&self) -> bool {
        self.revision != 0
    }

    /// Writes both records. Returns `false` if another host has changed them since this index was read.
    pub(super) fn commit(
        &self,
        store: &dyn Store,
        scope: &str,
        contents: &Contents,
        mut transaction: Transaction,
    ) -> Result<bool> {
        let [index_key, contents_key] = keys(scope);
        transaction.expect.push((index_key.clone(), self.revision));
        transaction.put.push((index_key, serde_json::to_string(self)?));
        transaction.put.push((contents_key, encode(contents)?));
        Ok(records::try_commit(store, &transaction)?.is_some())
    }
}

pub(super) fn read_contents(store: &dyn Store, scope: &str) -> Result<Contents> {
    let (encoded, _) = records::get::<BTreeMap<String, Encoded>>(store, &keys(scope)[1])?.unwrap_or_default();
    let decode = |(name, encoded)| match encoded {
        Encoded::Text(text) => (name, text.into_bytes()),
        Encoded::Bytes(bytes) => (name, bytes),
    };
    Ok(encoded.into_iter().map(decode).collect())
}

/// Sets or deletes a file's content. Returns `false`, and changes nothing, if there is no room for it.
pub(super) fn set_content(contents: &mut Contents, name: &str, content: Option<&[u8]>) -> Result<bool> {
    let mut changed = contents.clone();
    changed.remove(name);
    changed.extend(content.map(|bytes| (name.to_owned(), bytes.to_vec())));
    let fits = encode(&changed)?.len() <= CONTENTS_BYTES_MAX;
    if fits {
        *contents = changed;
    }
    Ok(fits)
}

fn encode(contents: &Contents) -> Result<String> {
    let encoded = contents
        .iter()
        .map(|(name, bytes)| match String::from_utf8(bytes.clone()) {
            Ok(text) => (name, Encoded::Text(text)),
            Err(error) => (name, Encoded::Bytes(error.into_bytes())),
        });
    Ok(serde_json::to_string(&BTreeMap::from_iter(encoded))?)
}

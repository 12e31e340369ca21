//! This installation's region, and the regions that are its peers.
//!
//! The store has one record for each. The agent renders them into `DIR/regions.json`, so that daemons authenticate other regions
//! without the store. None of it is secret.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::Result;
use host_link::Members;
use metadata_store::Store;
use serde::{Deserialize, Serialize};

use crate::layout::{Layout, write_atomically};
use crate::{files, records};

/// The key of [`Own`] in the metadata store.
pub const OWN: &str = "regions/own";
/// The prefix of the keys of each [`Peer`]. The region's name follows.
pub const PEERS: &str = "regions/peers/";

/// This region.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Own {
    /// Such as `us`.
    pub name: String,
    /// The index of its share of the epochs.
    pub index: u8,
}

/// Another region.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Peer {
    /// The index of its share of the epochs.
    pub index: u8,
    /// The ID that its hosts share.
    pub cluster: String,
    /// The certificates of its hosts' authorities, in PEM format. There are two during a rotation.
    pub trusted: String,
    /// The gateway of each of its hosts.
    pub hosts: Members,
}

/// The content of `DIR/regions.json`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Regions {
    /// This region.
    pub own: Own,
    /// The others, by name.
    pub peers: BTreeMap<String, Peer>,
}

impl Regions {
    /// The regions according to the metadata store, or `None` if this installation has no region name.
    pub fn read(store: &dyn Store) -> Result<Option<Regions>> {
        let Some((own, _)) = records::get(store, OWN)? else {
            return Ok(None);
        };
        let mut peers = BTreeMap::new();
        for entry in records::read(store, PEERS)? {
            peers.insert(entry.key[PEERS.len()..].to_owned(), records::parse(&entry)?);
        }
        Ok(Some(Regions { own, peers }))
    }

    /// The same according to this host's file.
    pub fn load(layout: &Layout) -> Result<Option<Regions>> {
        files::load_json(&file(layout))
    }

    /// Replaces the file.
    pub fn store(&self, layout: &Layout) -> Result<()> {
        write_atomically(&file(layout), &serde_json::to_vec_pretty(self)?)
    }
}

/// The file into which the agent renders the regions.
pub fn file(layout: &Layout) -> PathBuf {
    layout.home().directory().join("regions.json")
}

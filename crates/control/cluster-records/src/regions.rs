//! This installation's region, and the regions that are its peers.
//!
//! The store has one record for each. The agent renders them into `DIR/regions.json`, so that daemons authenticate other regions
//! without the store. None of it is secret.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::Result;
use host_link::Members;
use ipnet::IpNet;
use metadata_store::{Store, Transaction};
use serde::{Deserialize, Serialize};

use crate::layout::{Layout, write_atomically};
use crate::{files, records};

/// The key of [`Own`] in the metadata store.
pub const OWN: &str = "regions/own";
/// The prefix of the keys of each [`Peer`]. The region's name follows.
pub const PEERS: &str = "regions/peers/";
/// The number of shares of the epochs, and therefore of regions that can be peers.
pub const SHARES_COUNT: u8 = 16;

/// This region.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Own {
    /// Such as `us`.
    pub name: String,
    /// The index of its share of the epochs.
    pub index: u8,
}

/// Another region.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Peer {
    /// The index of its share of the epochs.
    pub index: u8,
    /// The ID that its hosts share.
    pub cluster: String,
    /// The certificates of its hosts' authorities, in PEM format. There are two during a rotation.
    pub trusted: String,
    /// The gateway of each of its hosts.
    pub hosts: Members,
    /// The generation of its authority's record, to which `trusted` belongs.
    #[serde(default)]
    pub generation: u64,
    /// The names under which clients reach its endpoints.
    #[serde(default)]
    pub names: BTreeSet<String>,
    /// The networks whose clients it admits, by the ID of the global database.
    #[serde(default)]
    pub networks: BTreeMap<String, Vec<IpNet>>,
}

/// The content of `DIR/regions.json`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Regions {
    /// This region.
    pub own: Own,
    /// The others, by name.
    pub peers: BTreeMap<String, Peer>,
}

impl Own {
    /// Adds to a transaction that a store without a region becomes this one's.
    pub fn create(&self, store: &dyn Store, transaction: &mut Transaction) -> Result<()> {
        transaction.expect.push((OWN.to_owned(), 0));
        transaction.put.push((OWN.to_owned(), serde_json::to_string(self)?));
        Ok(
            metadata_store::share_epochs(store, transaction, self.index.into(), SHARES_COUNT.into())
                .map_err(records::explain)?,
        )
    }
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

    /// Adds to a transaction that a store without a region gets these records.
    pub fn create(&self, store: &dyn Store, transaction: &mut Transaction) -> Result<()> {
        for (name, peer) in &self.peers {
            transaction
                .put
                .push((format!("{PEERS}{name}"), serde_json::to_string(peer)?));
        }
        self.own.create(store, transaction)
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

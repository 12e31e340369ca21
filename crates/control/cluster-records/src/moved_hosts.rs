//! `DIR/moved-hosts.json`: the addresses that were set offline. The metadata store can learn them only once the hosts use them.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::files;
use crate::hosts::Host;
use crate::layout::{Layout, write_atomically};

/// The moves by the names of their hosts.
#[derive(Default, Serialize, Deserialize)]
pub struct MovedHosts(BTreeMap<String, Move>);

#[derive(Default, Serialize, Deserialize)]
struct Move {
    /// The store may have any of these.
    previous: Vec<String>,
    address: String,
}

impl MovedHosts {
    /// Without the file, no host has moved.
    pub fn load(home: &Layout) -> Result<MovedHosts> {
        Ok(files::load_json(&path(home))?.unwrap_or_default())
    }

    /// Replaces or removes the file.
    pub fn store(&self, home: &Layout) -> Result<()> {
        match self.0.is_empty() {
            true => files::remove_file(&path(home)),
            false => write_atomically(&path(home), &serde_json::to_vec_pretty(self)?),
        }
    }

    /// Gives a host another address.
    pub fn add(&mut self, name: &str, host: &mut Host, address: &str) {
        let moved = self.0.entry(name.to_owned()).or_default();
        moved
            .previous
            .push(std::mem::replace(&mut host.address, address.to_owned()));
        moved.previous.retain(|previous| previous != address);
        address.clone_into(&mut moved.address);
    }

    /// Corrects the records of the store, and forgets the move of each host that has published an address since.
    pub fn correct(home: &Layout, members: &mut BTreeMap<String, Host>) -> Result<()> {
        let mut moves = MovedHosts::load(home)?;
        let count = moves.0.len();
        moves.0.retain(|name, moved| {
            let outdated = members
                .get_mut(name)
                .filter(|host| moved.previous.contains(&host.address));
            outdated.map(|host| host.address.clone_from(&moved.address)).is_some()
        });
        if moves.0.len() < count {
            moves.store(home)
        } else {
            Ok(())
        }
    }
}

fn path(home: &Layout) -> PathBuf {
    home.directory().join("moved-hosts.json")
}

//! The storage nodes: which are registered, which were heard recently, and which are being drained.
//!
//! Zone, address and draining are stored. Heartbeats are only observed, and silence is measured in the time for which the
//! control process was awake, so a machine that sleeps for an hour has not lost its nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use crate::config::ControlConfig;
use crate::error::StoreError;
use crate::keys;
use crate::kv::Store;
use crate::message::{DesiredNodeState, Heartbeat, NodesEncryption, Roster, StorageNode};
use crate::records::NodeRecord;
use crate::update::{decode, update};

/// A node that was heard within this time is alive. Heartbeats come every second.
const ALIVE_LIMIT: Duration = Duration::from_secs(4);
/// The most nodes that one control process accepts heartbeats from.
const NODES_MAX: usize = 10_000;
/// The most time that counts between two ticks. The process was suspended for the rest.
pub(crate) const PASSED_MAX: Duration = Duration::from_secs(1);

/// What this process has observed of the storage nodes.
pub(crate) struct Registry {
    /// Never held during a request to the store.
    observed: Mutex<Observed>,
    config: ControlConfig,
}

#[derive(Default)]
struct Observed {
    /// How long the process has been awake.
    awake: Duration,
    /// Each node's last heartbeat, and the value of `awake` when it arrived.
    heartbeats: BTreeMap<String, (Heartbeat, Duration)>,
    /// The nodes on this host. Only their heartbeats are passed on, so that none circulates.
    local: BTreeSet<String>,
}

impl Observed {
    /// `false` means that there are too many nodes.
    fn note(&mut self, heartbeat: Heartbeat, age: Duration) -> bool {
        let at = self.awake.saturating_sub(age);
        match self.heartbeats.get(&heartbeat.name) {
            None if NODES_MAX <= self.heartbeats.len() => return false,
            Some((_, known)) if at < *known => {}
            _ => drop(self.heartbeats.insert(heartbeat.name.clone(), (heartbeat, at))),
        }
        true
    }
}

/// Starts or ends the draining of a node. `false` means that there is no such node.
pub(crate) fn set_draining(store: &dyn Store, name: &str, is_draining: bool) -> Result<bool, StoreError> {
    update(store, |update| {
        let Some(node) = update.get::<NodeRecord>(&keys::node(name))? else {
            return Ok(false);
        };
        if node.is_draining != is_draining {
            update.put(keys::node(name), &NodeRecord { is_draining, ..node });
        }
        Ok(true)
    })
}

/// Whether a node of this name is registered.
pub(crate) fn is_registered(store: &dyn Store, name: &str) -> Result<bool, StoreError> {
    let key = keys::node(name);
    Ok(store.read(&key)?.get(&key).is_some())
}

impl Registry {
    /// Begins without any heartbeat.
    pub(crate) fn new(config: ControlConfig) -> Registry {
        Registry {
            observed: Mutex::default(),
            config,
        }
    }

    fn observed(&self) -> MutexGuard<'_, Observed> {
        self.observed.lock().expect("no thread panics with the lock")
    }

    /// Records a heartbeat of a node on this host, whether or not the store is available.
    pub(crate) fn note_local(&self, heartbeat: Heartbeat) {
        let (mut observed, name) = (self.observed(), heartbeat.name.clone());
        if observed.note(heartbeat, Duration::ZERO) {
            observed.local.insert(name);
        }
    }

    /// The last heartbeats of this host's living nodes, with their ages.
    pub(crate) fn local(&self) -> Vec<(Heartbeat, Duration)> {
        let observed = self.observed();
        let heard = observed.local.iter().filter_map(|name| observed.heartbeats.get(name));
        let aged = heard.map(|(heartbeat, at)| (heartbeat.clone(), observed.awake - *at));
        aged.filter(|(_, age)| *age < ALIVE_LIMIT).collect()
    }

    /// Records what [`Registry::local`] has returned on another host.
    pub(crate) fn note_remote(&self, heartbeats: Vec<(Heartbeat, Duration)>) {
        for (heartbeat, age) in heartbeats {
            self.observed().note(heartbeat, age);
        }
    }

    /// Advances the clock by the time since the last call.
    pub(crate) fn pass(&self, passed: Duration) {
        self.observed().awake += passed.min(PASSED_MAX);
    }

    /// Records a heartbeat, and stores a node that is new or has moved. `false` means that there are too many nodes.
    pub(crate) fn heard(&self, store: &dyn Store, heartbeat: Heartbeat) -> Result<bool, StoreError> {
        if !self.observed().note(heartbeat.clone(), Duration::ZERO) {
            return Ok(false);
        }
        let key = keys::node(&heartbeat.name);
        update(store, |update| {
            let known: Option<NodeRecord> = update.get(&key)?;
            let node = NodeRecord {
                zone: heartbeat.zone.clone(),
                address: heartbeat.address.clone(),
                location: heartbeat.location.clone(),
                is_draining: known.as_ref().is_some_and(|known| known.is_draining),
            };
            if known.as_ref() != Some(&node) {
                update.put(key.clone(), &node);
            }
            Ok::<(), StoreError>(())
        })?;
        Ok(true)
    }

    /// Removes a node. Its next heartbeat registers it again.
    pub(crate) fn forget(&self, store: &dyn Store, name: &str) -> Result<(), StoreError> {
        update(store, |update| {
            update.delete(keys::node(name));
            Ok::<(), StoreError>(())
        })?;
        let mut observed = self.observed();
        observed.heartbeats.remove(name);
        observed.local.remove(name);
        Ok(())
    }

    /// All nodes, without the desired state of any cluster.
    pub(crate) fn roster(&self, store: &dyn Store) -> Result<Roster, StoreError> {
        let mut nodes = Vec::new();
        for entry in store.read(keys::NODES)?.entries {
            nodes.push(self.describe(&entry.key[keys::NODES.len()..], decode(&entry.key, &entry.value)?));
        }
        Ok(Roster {
            nodes,
            replace_after_ms: self.config.replace_after().map(millis),
            heat: self.config.heat.clone(),
            retention_seconds: None,
            backtrack: None,
            backup_hold: None,
            global_revision: None,
        })
    }

    /// What the living nodes last reported about their encrypted volumes.
    pub(crate) fn encryption_progress(&self) -> NodesEncryption {
        let observed = self.observed();
        let heard = observed.heartbeats.values();
        let living = heard.filter(|(_, at)| observed.awake - *at < ALIVE_LIMIT);
        living
            .map(|(heartbeat, _)| (heartbeat.name.clone(), heartbeat.encryption.clone()))
            .collect()
    }

    fn describe(&self, name: &str, node: NodeRecord) -> StorageNode {
        let observed = self.observed();
        let heard = observed.heartbeats.get(name);
        let silent = observed
            .awake
            .saturating_sub(heard.map_or(Duration::ZERO, |(_, at)| *at));
        let heartbeat = heard.map(|(heartbeat, _)| heartbeat);
        StorageNode {
            name: name.to_owned(),
            zone: node.zone,
            address: node.address,
            location: node.location,
            wish: match node.is_draining {
                true => DesiredNodeState::Drain,
                false => DesiredNodeState::Keep,
            },
            is_alive: heard.is_some() && silent < ALIVE_LIMIT,
            is_overdue: self.config.replace_after().is_some_and(|after| after <= silent),
            silent_ms: millis(silent),
            disk_used_bytes: heartbeat.map_or(0, |heartbeat| heartbeat.disk_used_bytes),
            disk_total_bytes: heartbeat.map_or(0, |heartbeat| heartbeat.disk_total_bytes),
            held_bytes: heartbeat.map_or(0, |heartbeat| heartbeat.held_bytes),
            sync_us: heartbeat.and_then(|heartbeat| heartbeat.sync_us),
        }
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

//! The slots among the values of the volume's catalog. Each step takes those values, and returns what to change in them.
//!
//! Invariants:
//! - A valid slot has its snapshot, and every mapping from its restart position on.
//! - An invalid slot retains nothing, and stays invalid until it is dropped.
//! - A slot is valid only on the volume on which it was created.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use pg_version::Major;
use units::{Lsn, VolumeId};
use wire_format::{CodecError, layout};

use crate::change::{Change, Invalidation, decode, encode};
use crate::config::{REMOVALS_MAX, SLOTS_MAX};
use crate::mapping::Mapping;
use crate::state::State;

const SLOTS: &str = "slot/";
const SNAPSHOTS: &str = "snapshot/";
const MAPPINGS: &str = "mapping/";

/// The catalog's values by name.
pub type Values = BTreeMap<String, Bytes>;
/// New values. `None` removes one.
pub type Writes = BTreeMap<String, Option<Bytes>>;

/// A stored slot. A temporary one is stored only for the WAL that it retains.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Slot {
    /// What the next writer loads.
    pub state: State,
    /// Where it was created.
    pub volume: VolumeId,
    /// Its restart position, or a lower bound while it has none yet.
    needed_from: Lsn,
    /// Set once it is invalid.
    pub invalidation: Option<Invalidation>,
    /// A process was using it at its last report.
    pub is_active: bool,
    /// Its limit at that report.
    pub retained_bytes_max: Option<u64>,
}

layout! { struct Slot { state, volume, needed_from, invalidation, is_active, retained_bytes_max } }

impl Slot {
    /// From where on it retains WAL, unless it is invalid.
    pub fn needed_from(&self) -> Option<Lsn> {
        self.invalidation.is_none().then_some(self.needed_from)
    }

    fn write(&self) -> (String, Option<Bytes>) {
        (format!("{SLOTS}{}", self.state.name()), Some(encode(self)))
    }

    fn invalidate(mut self, reason: Invalidation) -> Writes {
        self.state.invalidate();
        (self.invalidation, self.is_active) = (Some(reason), false);
        Writes::from([self.write(), (snapshot_key(&self.state.name()), None)])
    }
}

/// All slots, by name. No writer starts with one that cannot be decoded: see [`recover`].
pub fn slots(values: &Values) -> impl Iterator<Item = Slot> {
    under(values, SLOTS).filter_map(|(_, value)| decode(value.clone()).ok())
}

/// The lowest position that any slot needs.
pub fn needed_from(values: &Values) -> Option<Lsn> {
    slots(values).filter_map(|slot| slot.needed_from()).min()
}

/// Follows a change whose record ends at `end`.
pub fn apply(values: &Values, volume: VolumeId, end: Lsn, change: Change) -> Result<Writes, CodecError> {
    let find = |name: &str| slots(values).find(|slot| slot.state.name() == name);
    let valid = |name: &str| find(name).filter(|slot| slot.invalidation.is_none());
    Ok(match change {
        Change::Saved { mut state, snapshot } => {
            let mut slot = match find(&state.name()) {
                Some(slot) if slot.invalidation.is_some() => return Ok(Writes::new()),
                Some(slot) => slot,
                None if SLOTS_MAX <= slots(values).count() => return Err(CodecError::Malformed("number of slots")),
                None => Slot {
                    state,
                    volume,
                    // A new slot may become a copy of any other.
                    needed_from: needed_from(values).unwrap_or(end),
                    invalidation: None,
                    is_active: false,
                    retained_bytes_max: None,
                },
            };
            state.confirm(slot.state.confirmed_lsn());
            (slot.state, slot.needed_from) = (state, state.restart_lsn().unwrap_or(slot.needed_from));
            Writes::from([slot.write(), (snapshot_key(&state.name()), snapshot)])
        }
        Change::Progressed { name, progress } => Writes::from_iter(valid(&name).map(|mut slot| {
            slot.state.confirm(progress.confirmed);
            (slot.is_active, slot.retained_bytes_max) = (progress.is_active, Some(progress.retained_bytes_max));
            slot.write()
        })),
        Change::Invalidated { name, reason } => valid(&name).map(|slot| slot.invalidate(reason)).unwrap_or_default(),
        Change::Dropped(name) => find(&name).map(|_| remove(&name)).unwrap_or_default(),
    })
}

/// Keeps a mapping if a slot needs it.
pub fn add_mapping(values: &Values, mapping: &Mapping) -> Writes {
    let is_needed = needed_from(values).is_some_and(|needed| needed <= mapping.start);
    let key = format!(
        "{}/{}/{:016X}",
        mappings_at(mapping.start),
        mapping.file_name(),
        mapping.offset
    );
    Writes::from_iter(is_needed.then(|| (key, Some(encode(mapping)))))
}

/// Removes some of the mappings that no slot needs, as a checkpoint does (`CheckPointLogicalRewriteHeap`).
pub fn prune(values: &Values) -> Writes {
    if under(values, MAPPINGS).next().is_none() {
        return Writes::new();
    }
    let first_needed = mappings_at(needed_from(values).unwrap_or(Lsn::MAX));
    let unneeded = under(values, MAPPINGS).take_while(|(key, _)| **key < first_needed);
    unneeded
        .take(REMOVALS_MAX)
        .map(|(key, _)| (key.clone(), None))
        .collect()
}

/// Prepares the slots for a new server on `volume`. `was_logical` is about the last server's `wal_level`.
pub fn recover(values: &Values, volume: VolumeId, was_logical: bool) -> Result<Writes, CodecError> {
    let mut writes = Writes::new();
    for (_, value) in under(values, SLOTS) {
        let mut slot: Slot = decode(value.clone())?;
        match slot.invalidation {
            _ if !slot.state.is_persistent() => writes.extend(remove(&slot.state.name())),
            Some(_) => {}
            None if slot.volume != volume => writes.extend(slot.invalidate(Invalidation::OtherVolume)),
            None if !was_logical => writes.extend(slot.invalidate(Invalidation::WalLevel)),
            None => writes.extend(std::mem::take(&mut slot.is_active).then(|| slot.write())),
        }
    }
    Ok(writes)
}

/// The files of the recovered slots, by their paths in a data directory. `logical` is the folder for snapshots and mappings.
pub fn files(values: &Values, major: Major, logical: &str) -> Result<BTreeMap<String, Vec<u8>>, CodecError> {
    let mut files = BTreeMap::new();
    for Slot { state, .. } in slots(values) {
        files.insert(format!("pg_replslot/{}/state", state.name()), state.file(major));
        if let Some((path, snapshot)) = state.snapshot_path().zip(values.get(&snapshot_key(&state.name()))) {
            files.insert(format!("{logical}/{path}"), snapshot.to_vec());
        }
    }
    let needed = needed_from(values).unwrap_or(Lsn::MAX);
    for (_, value) in under(values, MAPPINGS) {
        let mapping: Mapping = decode(value.clone())?;
        if needed <= mapping.start {
            // The keys of a file's parts are ordered by offset.
            let path = format!("{logical}/mappings/{}", mapping.file_name());
            files.entry(path).or_default().extend_from_slice(&mapping.rows);
        }
    }
    Ok(files)
}

fn remove(name: &str) -> Writes {
    Writes::from([(format!("{SLOTS}{name}"), None), (snapshot_key(name), None)])
}

fn snapshot_key(name: &str) -> String {
    format!("{SNAPSHOTS}{name}")
}

fn mappings_at(start: Lsn) -> String {
    format!("{MAPPINGS}{:016X}", start.raw())
}

fn under<'a>(values: &'a Values, prefix: &'static str) -> impl Iterator<Item = (&'a String, &'a Bytes)> {
    let from = values.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
    from.take_while(move |(key, _)| key.starts_with(prefix))
}

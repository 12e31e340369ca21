//! The data keys of a simulated node. Encryption is switched on and rotated at the same times everywhere, but each node learns of
//! it with its own delay, and may start without its keys.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use encryption::{Assignments, DataKey, KEY_BYTES, Keyring, VolumeKeys};
use io::{Disk, MemoryDisk};
use units::VolumeId;

use crate::names::{FORKS_MAX, VOLUME, fork_volume};
use crate::random::Random;

/// In the history of a seed with this bit the stores are encrypted. It can be combined with forks, windows and hosts.
pub const ENCRYPTED: u64 = 1 << 46;

pub(crate) struct NodeKeys {
    random: Random,
    /// When the node learns of each new active key. The first one switches encryption on.
    changes: Vec<Duration>,
    /// Until then, the running process has the assignments but no key.
    missing_until: Duration,
    /// How many changes the keyring has, and whether it has their keys.
    delivered: Option<(u8, bool)>,
    keyring: Keyring,
}

/// The key of the volume, or that of its clones, after this many changes.
fn key(is_of_clones: bool, changes: u8) -> DataKey {
    DataKey::from_secret(&[2 * changes + u8::from(is_of_clones); KEY_BYTES])
}

fn keys_through(changes: u8) -> impl Iterator<Item = DataKey> {
    (1..=changes).flat_map(|change| [key(false, change), key(true, change)])
}

/// Every other fork is a clone, which inherits the volume's key. The others are backtracks, which have the same keys.
fn assignments(changes: u8) -> Assignments {
    if changes == 0 {
        return Assignments::Unencrypted;
    }
    let assign = |volume: VolumeId, is_clone: bool| {
        let keys = VolumeKeys {
            active: key(is_clone, changes).id(),
            inherited: BTreeSet::from_iter(is_clone.then(|| key(false, changes).id())),
            retired: keys_through(changes - 1).map(|key| key.id()).collect(),
        };
        (volume, Some(keys))
    };
    let forks = (0..=FORKS_MAX as u8).map(|number| assign(fork_volume(number), number % 2 == 1));
    Assignments::Volumes(BTreeMap::from_iter(forks.chain([assign(VOLUME, false)])))
}

impl NodeKeys {
    /// All nodes of a history draw the same changes from its seed.
    pub(crate) fn new(seed: u64, node: usize) -> NodeKeys {
        let (mut shared, mut random) = (Random::new(!seed), Random::new(seed.rotate_left(8) ^ node as u64));
        let mut changes = Vec::from_iter((0..=shared.below(4)).map(|_| shared.millis(0, 2500) + random.millis(0, 150)));
        if shared.chance(300) {
            changes.push(Duration::ZERO);
        }
        NodeKeys {
            random,
            changes,
            missing_until: Duration::ZERO,
            delivered: None,
            keyring: Keyring::default(),
        }
    }

    /// The keyring of a new process.
    pub(crate) fn start(&mut self, now: Duration, is_faulty: bool) -> Keyring {
        if is_faulty && self.random.chance(400) {
            self.missing_until = now + self.random.millis(1, 600);
        }
        (self.keyring, self.delivered) = (Keyring::simulated(self.random.below(u64::MAX)), None);
        self.deliver(now);
        self.keyring.clone()
    }

    /// Gives the keyring what has reached the node by now.
    pub(crate) fn deliver(&mut self, now: Duration) {
        let changes = self.changes.iter().filter(|at| **at <= now).count() as u8;
        let has_keys = self.missing_until <= now;
        if self.delivered.replace((changes, has_keys)) != Some((changes, has_keys)) {
            self.keyring
                .update(keys_through(changes).filter(|_| has_keys), assignments(changes));
        }
    }

    /// A file that has a retired key's ID, the beginning of an unencrypted batch, or the footer of an unencrypted layer.
    pub(crate) fn find_outdated(&self, disk: &MemoryDisk) -> Option<String> {
        let retired = keys_through(self.delivered?.0.checked_sub(1)?);
        let mut traces = Vec::from_iter(retired.map(|key| key.id().bytes().to_vec()));
        traces.extend([[&[1][..], &VOLUME.bytes()].concat(), b"BORLAYR2".to_vec()]);
        let mut files = ["journal", "layers"].into_iter().flat_map(|folder| {
            let names = disk.list(folder).expect("a disk in memory can be listed");
            names.into_iter().map(move |name| format!("{folder}/{name}"))
        });
        files.find(|file| {
            let bytes = disk.read_all(file).expect("a listed file can be read");
            traces.iter().any(|trace| memchr::memmem::find(&bytes, trace).is_some())
        })
    }
}

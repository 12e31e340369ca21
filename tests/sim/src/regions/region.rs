//! What outlasts the instances of a region: its metadata, its key and its storage nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Index, IndexMut};
use std::time::Duration;

use encryption::{Assignments, DataKey, KEY_BYTES, Keyring, VolumeKeys};
use engine::Engine;
use global_state::{History, Member, Record, Settings, Shared};
use metadata_store::{MemoryStore, Store, Transaction};
use units::{Epoch, GroupId, Lsn, Position, SegmentId, VolumeId};
use volume::descriptor::{GroupDescriptor, MemberDescriptor};
use volume::fleet::Identities;
use volume::{GroupMembers, RecoveredVolume, SegmentKinds, VolumeDescriptor, creation, growth};
use wire_format::message::Response;

use super::network::{Message, RegionId};
use super::storage::Storage;
use super::transfer::Checkpoint;
use crate::names::{NODES, node_named, storage_node};
use crate::random::Random;
use crate::toy::Toy;

const EPOCH_SHARES: u64 = 16;

pub(super) struct Region {
    id: RegionId,
    pub(super) storage: Storage,
    /// It issues the epochs. The fields below stand for the rest of the metadata.
    pub(super) store: MemoryStore,
    /// Only the holder of this epoch changes the metadata.
    pub(super) epoch: Epoch,
    pub(super) record: Record,
    pub(super) volume: Option<VolumeDescriptor>,
    pub(super) checkpoint: Option<Checkpoint>,
    /// The surplus clones, each with its last flush.
    pub(super) clones: Vec<(VolumeDescriptor, Position)>,
    /// The latest message of each other region.
    pub(super) peers: BTreeMap<RegionId, Message>,
    pub(super) down_until: Duration,
    pub(super) kinds: SegmentKinds,
    pub(super) identities: Identities,
    /// All volumes so far. The last one may be a fork in progress.
    volumes: Vec<VolumeId>,
    key: Option<DataKey>,
    keyring: Keyring,
}

impl Index<RegionId> for Vec<Region> {
    type Output = Region;

    fn index(&self, id: RegionId) -> &Region {
        &self[id as usize]
    }
}

impl IndexMut<RegionId> for Vec<Region> {
    fn index_mut(&mut self, id: RegionId) -> &mut Region {
        &mut self[id as usize]
    }
}

impl Region {
    pub(super) fn new(id: RegionId, has_share: bool, random: &mut Random) -> Region {
        let (store, mut transaction) = (MemoryStore::default(), Transaction::default());
        if has_share {
            let shared = metadata_store::share_epochs(&store, &mut transaction, id as u64, EPOCH_SHARES);
            shared
                .and_then(|()| store.commit(&transaction))
                .expect("a store in memory does not fail");
        }
        let member = |id: RegionId| Member {
            region: id.name(),
            cluster: String::new(),
            is_removed: false,
        };
        let shared = Shared {
            id: String::new(),
            history: History::new(RegionId::Us.name()),
            members: RegionId::ALL.map(|id| (id.name(), member(id))).into(),
            settings: Settings::default(),
        };
        let keyring = Keyring::simulated(random.below(u64::MAX));
        keyring.update([], Assignments::Unencrypted);
        Region {
            id,
            storage: Storage::new(&keyring, random),
            store,
            epoch: Epoch::ZERO,
            record: Record::new(id.name(), id.name(), shared),
            volume: None,
            checkpoint: None,
            clones: Vec::new(),
            peers: BTreeMap::new(),
            down_until: Duration::ZERO,
            kinds: if random.chance(750) {
                SegmentKinds::FullAndTail
            } else {
                SegmentKinds::Full
            },
            identities: Identities::from_seed([1 + id as u8; 16]),
            volumes: Vec::new(),
            key: random.chance(300).then(|| DataKey::from_secret(&[id as u8; KEY_BYTES])),
            keyring,
        }
    }

    pub(super) fn step(&mut self, now: Duration, random: &mut Random) {
        self.storage.step(now, random);
        if random.chance(20) {
            let clones = self.clones.iter().map(|(clone, _)| clone);
            let used = clones.chain(&self.volume).map(|descriptor| descriptor.volume);
            self.storage
                .retain(&Vec::from_iter(used.chain(self.volumes.last().copied())));
        }
    }

    /// The identity of the next volume, which takes the place of any unfinished one.
    pub(super) fn plan_volume(&mut self) -> VolumeId {
        let volume = VolumeId::from_bytes((((self.id as u128) << 64) | self.volumes.len() as u128).to_be_bytes());
        self.volumes.push(volume);
        self.checkpoint = None;
        if let Some(key) = &self.key {
            let keys = || VolumeKeys {
                active: key.id(),
                inherited: BTreeSet::new(),
                retired: BTreeSet::new(),
            };
            let assigned = self.volumes.iter().map(|volume| (*volume, Some(keys())));
            self.keyring
                .update([key.clone()], Assignments::Volumes(assigned.collect()));
        }
        volume
    }

    /// The volume that a term's primary has published, with its region and its durable LSN.
    pub(super) fn source(&self, term: Epoch) -> Option<(RegionId, &VolumeDescriptor, Lsn)> {
        let mut of_term = self.peers.values().filter(|peer| peer.report.term == term);
        of_term.find_map(|peer| Some((peer.from, peer.source.as_ref()?, peer.report.durable)))
    }

    /// Creates the first primary's volume, with one to four groups.
    pub(super) fn create_volume(&mut self, random: &mut Random) -> RecoveredVolume {
        let empty = VolumeDescriptor {
            groups: Vec::new(),
            segments: self.kinds,
            group_blocks: 2 + random.below(3),
            stripe_blocks: 1,
            ..creation::begun_anew(
                &creation::descriptor(self.plan_volume(), Toy.id(), Vec::new()),
                self.epoch,
            )
        };
        let nodes = Vec::from_iter((0..NODES).map(storage_node));
        let placed = volume::transfer::with_groups(empty, 1 + random.below(4) as usize, &nodes);
        let mut descriptor = placed.expect("each zone has two nodes");
        for (member, number) in descriptor
            .groups
            .iter_mut()
            .flat_map(|group| &mut group.members)
            .zip(1_u128..)
        {
            member.segment = SegmentId::from_bytes(number.to_be_bytes());
        }
        let path = descriptor.path().expect("a new volume has one timeline");
        for group in &descriptor.groups {
            for member in &group.members {
                let request = growth::create_segment(&descriptor, &path, group, member.segment);
                assert_eq!(
                    self.storage.call(node_named(&member.node), &request),
                    Some(Response::SegmentCreated)
                );
            }
        }
        let members = |group: &GroupDescriptor| GroupMembers {
            group: GroupId::from_raw(group.group),
            membership: group.membership(),
            members: group.members.iter().map(MemberDescriptor::member).collect(),
            last: Some(Position::ZERO),
        };
        self.volume = Some(descriptor.clone());
        RecoveredVolume {
            members: descriptor.members(),
            membership: descriptor.groups[0].membership(),
            others: descriptor.groups[1..].iter().map(members).collect(),
            branch: Lsn::ZERO,
            last: Position::ZERO,
            marks: Default::default(),
            descriptor,
            path,
        }
    }
}

//! What an archive's objects say. Times are microseconds since 1970.

mod encoding;

use bytes::Bytes;
use encryption::KeyId;
use timeline::Path;
use units::{EngineId, Epoch, Lsn, Position, VolumeId};

use crate::keys::{KeysInUse, WrappedKeys};
use crate::parts::Head;

/// The end of a flush and of a record: a volume can begin there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Cut {
    /// Its place in the tree of timelines.
    pub position: Position,
    /// The writer's clock at that flush.
    pub at_us: u64,
}

/// An object that a manifest or a plan names.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ObjectName {
    /// The number of the manifest that was to come next when it was written.
    pub manifest: u64,
    /// Tells it from all others.
    pub random: u64,
    /// Its length.
    pub bytes: u64,
    /// SHA-256 of all of it.
    pub digest: [u8; 32],
    /// Only of [`crate::Parts`].
    pub head: Option<Head>,
    /// Only of encrypted [`crate::Parts`] and [`Settings`].
    pub encrypted: Option<Encrypted>,
}

/// What the reference to an encrypted object adds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Encrypted {
    /// The data key of the whole object.
    pub key: KeyId,
    /// The random number under which its content was first written.
    pub identity: u64,
}

/// What a volume is made like.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Shape {
    /// Whose log it keeps.
    pub engine: EngineId,
    /// Pages of a group.
    pub group_blocks: u64,
    /// Pages of a stripe.
    pub stripe_blocks: u32,
    /// Whether half of its segments are tails.
    pub has_tails: bool,
    /// Its groups are numbered from zero.
    pub groups_count: u32,
}

/// The versions of all groups that lead from one cut to another. A *base* begins at [`Position::ZERO`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Increment {
    /// The manifest that brought it.
    pub number: u64,
    /// Zero: it goes on with the history. Others are made beside those, and add no time: a *long* increment spans increments of
    /// lower levels, and one of [`Increment::BASE_LEVEL`] all of them.
    pub level: u32,
    /// The volume that it was read from.
    pub volume: VolumeId,
    /// What that was like.
    pub shape: Shape,
    /// The history that it lies on.
    pub path: Path,
    /// Where it begins.
    pub after: Position,
    /// Where it ends.
    pub through: Cut,
    /// No lower cut can be had with it: versions were folded before they were fetched.
    pub lowest: Lsn,
    /// The lowest time of its cuts.
    pub earliest_us: u64,
    /// The first time that it has, where the increment before it does not lead up to that; `None`: no time is missing between them.
    /// Nor is any if it is that increment's [`Increment::until_us`]: so the first increment of a volume follows the last of the
    /// one before.
    pub begins_us: Option<u64>,
    /// Every commit that was acknowledged by this time is at or below its end.
    pub until_us: u64,
    /// Its [`Cuts`]; `None`: it has only its end.
    pub cuts: Option<ObjectName>,
    /// The cluster's [`Settings`] at that time.
    pub settings: ObjectName,
    /// Its [`crate::Parts`], in their order.
    pub data: Vec<ObjectName>,
}

/// A plan that is kept until it is removed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Snapshot {
    /// As its maker called it.
    pub name: String,
    /// The time that it shows.
    pub at_us: u64,
    /// Of all objects that it needs.
    pub bytes: u64,
    /// Its [`Plan`].
    pub plan: ObjectName,
    /// The keys of its objects.
    pub keys: KeysInUse,
}

/// The archive as of one change.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Manifest {
    /// As in its name; the first is 1.
    pub number: u64,
    /// Random: by it a directory knows the manifests that it wrote.
    pub token: u64,
    /// The archive has only copies of snapshots, and belongs to no cluster.
    pub is_of_copies: bool,
    /// Manifests and increments of lower numbers count no more.
    pub first: u64,
    /// Those that came with the last [`Manifest::reach`] manifests, oldest first. See also [`Manifest::checkpoint`].
    pub increments: Vec<Increment>,
    /// All that there are.
    pub snapshots: Vec<Snapshot>,
    /// The manifest of this number has all increments, and supersedes the earlier manifests. So that its loss costs nothing, the
    /// next one has all increments, too. Zero: there is no checkpoint.
    pub checkpoint: u64,
    /// The keys of all increments and snapshots. In a cluster's repository, the first envelope is the cluster's.
    pub envelopes: Vec<WrappedKeys>,
    /// Every object of parts or settings in the store has the active key, and no manifest has the envelope of an earlier one.
    pub is_reencrypted: bool,
}

/// What makes a volume as of one cut.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Plan {
    /// What it is like.
    pub shape: Shape,
    /// A history that sees the cut.
    pub path: Path,
    /// The cut.
    pub cut: Cut,
    /// No version has a later epoch: the new volume's own begin above it.
    pub epoch_max: Epoch,
    /// The cluster's [`Settings`].
    pub settings: ObjectName,
    /// [`crate::Parts`], in their order.
    pub data: Vec<ObjectName>,
}

/// A plan for somebody without credentials.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Share {
    /// The plan.
    pub plan: Plan,
    /// A signed URL for each of [`Plan::objects`].
    pub links: Vec<String>,
    /// The keys of those objects.
    pub envelopes: Vec<WrappedKeys>,
}

/// The cuts of an increment: the end of each, and its time. Their epochs follow from the increment's path.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Cuts(pub Vec<(Lsn, u64)>);

/// Files of a cluster's directory.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Settings {
    /// Each with its name.
    pub files: Vec<(String, Bytes)>,
}

impl ObjectName {
    /// The folder of all of them.
    pub(crate) const FOLDER: &str = "data";

    /// Its name in the store.
    pub fn text(&self) -> String {
        ObjectName::text_of(self.manifest, self.random)
    }

    /// Its data key, if it is encrypted.
    pub fn key(&self) -> Option<KeyId> {
        self.encrypted.map(|encrypted| encrypted.key)
    }

    /// A number that it shares with the objects that replace it under other keys.
    pub fn identity(&self) -> u64 {
        self.encrypted.map_or(self.random, |encrypted| encrypted.identity)
    }

    /// The name in the store of the one with these numbers.
    pub fn text_of(manifest: u64, random: u64) -> String {
        format!("{}/{manifest:012}-{random:016x}", ObjectName::FOLDER)
    }
}

impl Increment {
    /// The level of a base that is made beside the increments.
    pub const BASE_LEVEL: u32 = 4;

    /// Whether it ends where an earlier increment does, and has no other cut.
    pub fn is_beside(&self) -> bool {
        0 < self.level
    }

    /// Whether it stands on nothing.
    pub fn is_base(&self) -> bool {
        self.after == Position::ZERO
    }

    /// Whether it leads up to this cut from [`Increment::after`].
    pub fn covers(&self, cut: Position) -> bool {
        self.after < cut && cut <= self.through.position && self.lowest <= cut.lsn && self.path.sees(cut)
    }

    /// Every object that it names.
    pub fn objects(&self) -> impl Iterator<Item = &ObjectName> {
        self.cuts.iter().chain(self.contents())
    }

    /// The objects that hold user data.
    pub(crate) fn contents(&self) -> impl Iterator<Item = &ObjectName> {
        [&self.settings].into_iter().chain(&self.data)
    }

    pub(crate) fn contents_mut(&mut self) -> impl Iterator<Item = &mut ObjectName> {
        [&mut self.settings].into_iter().chain(&mut self.data)
    }

    /// Bytes of its versions.
    pub fn bytes(&self) -> u64 {
        bytes_of(&self.data)
    }

    fn is_sound(&self) -> bool {
        let (after, through) = (self.after, self.through.position);
        let rises = after <= through && after.lsn <= through.lsn && self.lowest <= through.lsn;
        let is_seen = self.path.sees(through) && (self.is_base() || self.path.sees(after));
        rises && through != Position::ZERO && is_seen && self.level <= Increment::BASE_LEVEL
    }
}

impl Snapshot {
    /// The snapshot of a plan that is stored as `object`.
    pub(crate) fn of(name: &str, at_us: u64, plan: &Plan, object: ObjectName) -> Snapshot {
        Snapshot {
            name: name.to_owned(),
            at_us,
            bytes: plan.bytes(),
            plan: object,
            keys: plan.keys(),
        }
    }
}

impl Manifest {
    /// The folder of the manifests in a store.
    pub const FOLDER: &str = "lists";

    /// The name of the one with this number.
    pub fn name(number: u64) -> String {
        format!("{}/{number:012}", Manifest::FOLDER)
    }

    /// For how many manifests one stands, itself included: so a reader needs a few dozen of any number.
    pub fn reach(number: u64) -> u64 {
        let reaches = [4096, 256, 16].into_iter();
        reaches.filter(|reach| number.is_multiple_of(*reach)).max().unwrap_or(1)
    }

    /// Whether it has all increments, as a checkpoint or the manifest after one.
    pub(crate) fn is_complete(&self) -> bool {
        0 < self.checkpoint && self.number <= self.checkpoint.saturating_add(1)
    }

    /// Whether it has the increment of this number, if there is one.
    pub(crate) fn summarizes(&self, number: u64) -> bool {
        number <= self.number && (self.is_complete() || self.number - number < Manifest::reach(self.number))
    }

    /// No reader needs a manifest below this number.
    pub fn oldest_needed(&self) -> u64 {
        self.first.max(self.checkpoint)
    }

    fn is_sound(&self) -> bool {
        let is_own = |increment: &Increment| self.summarizes(increment.number);
        let rises = self.increments.is_sorted_by(|one, next| one.number < next.number);
        let is_numbered =
            (1..=self.number).contains(&self.first) && self.checkpoint <= self.number && self.number < 1 << 39;
        is_numbered && rises && self.increments.iter().all(is_own)
    }
}

impl Plan {
    /// The keys of its objects.
    pub fn keys(&self) -> KeysInUse {
        self.objects().map(ObjectName::key).collect()
    }

    pub(crate) fn objects_mut(&mut self) -> impl Iterator<Item = &mut ObjectName> {
        [&mut self.settings].into_iter().chain(&mut self.data)
    }

    /// Every object that it names.
    pub fn objects(&self) -> impl Iterator<Item = &ObjectName> {
        [&self.settings].into_iter().chain(&self.data)
    }

    /// Bytes of its versions.
    pub fn bytes(&self) -> u64 {
        bytes_of(&self.data)
    }

    fn is_sound(&self) -> bool {
        let cut = self.cut.position;
        self.path.sees(cut) && cut.epoch <= self.epoch_max && self.epoch_max.raw() < 1 << 62
    }
}

impl Shape {
    fn is_sound(&self) -> bool {
        0 < self.stripe_blocks && 0 < self.group_blocks && (1..=1 << 20).contains(&self.groups_count)
    }
}

impl Share {
    fn is_sound(&self) -> bool {
        self.links.len() == self.plan.objects().count()
    }
}

/// Bytes of all of these objects.
pub(crate) fn bytes_of<'a>(objects: impl IntoIterator<Item = &'a ObjectName>) -> u64 {
    objects
        .into_iter()
        .fold(0, |sum, object| sum.saturating_add(object.bytes))
}

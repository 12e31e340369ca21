//! What an archive's objects say. Times are microseconds since 1970.

use bytes::Bytes;
use timeline::Path;
use units::{EngineId, Epoch, Lsn, Position, VolumeId};
use wire_format::codec::{Reader, Writer};
use wire_format::{CodecError, Element, layout};

use crate::envelope::Object;
use crate::parts::{Head, Parts};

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
    /// Only of [`Parts`].
    pub head: Option<Head>,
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
    /// Its [`Parts`], in their order.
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
    /// Those that came with the last [`Manifest::reach`] manifests, oldest first.
    pub increments: Vec<Increment>,
    /// All that there are.
    pub snapshots: Vec<Snapshot>,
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
    /// [`Parts`], in their order.
    pub data: Vec<ObjectName>,
}

/// A plan for somebody without credentials.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Share {
    /// The plan.
    pub plan: Plan,
    /// A signed URL for each of [`Plan::objects`].
    pub links: Vec<String>,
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
        self.cuts.iter().chain([&self.settings]).chain(&self.data)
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

impl Manifest {
    /// The folder of all of them.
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

    fn is_sound(&self) -> bool {
        let is_own = |increment: &Increment| {
            increment.number <= self.number && self.number - increment.number < Manifest::reach(self.number)
        };
        let rises = self.increments.is_sorted_by(|one, next| one.number < next.number);
        (1..=self.number).contains(&self.first) && self.number < 1 << 39 && rises && self.increments.iter().all(is_own)
    }
}

impl Plan {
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

layout! { struct Cut { position, at_us } }
layout! { struct ObjectName { manifest, random, bytes, digest, head } }
layout! { struct Shape { engine, group_blocks, stripe_blocks, has_tails, groups_count } if Shape::is_sound }
layout! {
    struct Increment {
        number, level, volume, shape, path, after, through, lowest, earliest_us, begins_us, until_us, cuts, settings,
        data
    } if Increment::is_sound
}
layout! { struct Snapshot { name, at_us, bytes, plan } }
layout! { struct Manifest { number, token, is_of_copies, first, increments, snapshots } if Manifest::is_sound }
layout! { struct Plan { shape, path, cut, epoch_max, settings, data } if Plan::is_sound }
layout! { struct Share { plan, links } if Share::is_sound }
layout! { struct Settings { files } }

/// Each number is what it adds to the one before, modulo 2^64: a clock may go back.
impl Element for Cuts {
    fn write(&self, out: &mut Writer) {
        let mut before = (0, 0);
        out.list(&self.0, |(end, at_us), out| {
            out.varint(end.raw().wrapping_sub(before.0));
            out.varint(at_us.wrapping_sub(before.1));
            before = (end.raw(), *at_us);
        });
    }

    fn read(input: &mut Reader, of: &'static str) -> Result<Cuts, CodecError> {
        let (mut end, mut at_us) = (0u64, 0u64);
        let cuts = input.list(of, |input| {
            end = end.wrapping_add(input.varint(of)?);
            at_us = at_us.wrapping_add(input.varint(of)?);
            Ok((Lsn::from_raw(end), at_us))
        });
        cuts.map(Cuts)
    }
}

macro_rules! kinds {
    ($($number:literal => $type:ident),*) => {$(
        impl Object for $type {
            const KIND: u8 = $number;
        }
    )*};
}

kinds! { 1 => Manifest, 2 => Parts, 3 => Cuts, 4 => Settings, 5 => Plan, 6 => Share }

//! The plan and the progress of a transfer: a fork that is filled with the page versions of another region's volume.
//!
//! The fork's path is the region's own path (or nothing), then a timeline that labels all copied versions, and then the fork's
//! timeline, which begins where the transfer ends.
//!
//! Invariants:
//! - A segment counts as filled only if it has made every pass of its group durable.
//! - A resumed transfer creates no segment, so a node that has lost its disk in between begins none that is empty.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use timeline::Path;
use units::{Epoch, Lsn, Position, SegmentId, SegmentKind, VolumeId};
use wire_format::message::VersionCursor;

use crate::creation;
use crate::descriptor::segment_kinds::SegmentKinds;
use crate::descriptor::{GroupDescriptor, MemberDescriptor, VolumeDescriptor, text};
use crate::fleet::Identities;
use crate::fork::{self, Fork, ForkError, Stage};
use crate::growth::GroupPlacer;
use crate::placement::StorageNode;
use crate::retention::WINDOW_USUAL;

/// The bounds of one request for versions. An answer can be four times as long, and has to fit into a frame.
pub const PART_BYTES_MIN: u32 = 64 << 10;
const PART_BYTES_MAX: u32 = 4 << 20;
/// A part should take about this long: far more than a round trip, and little to lose when the link breaks.
const PART_TIME: Duration = Duration::from_secs(1);

/// What the new volume starts from.
#[derive(Clone, Copy, Debug)]
pub enum Base<'a> {
    /// It is seeded, and has these kinds of segments.
    Nothing(SegmentKinds),
    /// It shares the layers of the region's volume up to this LSN.
    Own(&'a VolumeDescriptor, Lsn),
}

/// The volume that a transfer creates.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// Its identity.
    pub volume: VolumeId,
    /// The epoch of the copied versions, and the fork's own. They rise, and no instance ever holds them.
    pub epochs: [Epoch; 2],
    /// The end of its log.
    pub through: Lsn,
}

/// Where the copy of a group continues. It names no epoch, so it is valid for every volume with the same log.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Cursor {
    key: Vec<u8>,
    #[serde(with = "text")]
    above: Lsn,
}

/// What the segments of a planned fork have made durable.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Progress {
    /// The bytes that were copied.
    pub bytes: u64,
    /// The sum and the number of the groups' estimated sizes.
    estimates: (u64, u64),
    /// Versions that only reads below this LSN need may be missing.
    #[serde(with = "text")]
    floor: Lsn,
    /// The groups below this one are complete, unless they have a cursor.
    next_group: u32,
    cursors: BTreeMap<u32, Cursor>,
    /// The indexes of the members that have missed data, by group.
    incomplete: BTreeMap<u32, BTreeSet<usize>>,
    /// The same for the members that were not created.
    unmade: BTreeMap<u32, BTreeSet<usize>>,
}

/// Plans a fork with the geometry and at least the groups of `source`, on this region's `nodes`.
pub fn plan(
    source: &VolumeDescriptor,
    base: Base<'_>,
    nodes: &[StorageNode],
    target: Target,
    identities: &mut Identities,
) -> Result<Fork, ForkError> {
    let Target {
        volume,
        epochs: [label, epoch],
        through,
    } = target;
    match base {
        Base::Nothing(segments) => {
            let empty = VolumeDescriptor {
                groups: Vec::new(),
                segments,
                retention_seconds: WINDOW_USUAL.as_secs(),
                ..creation::begun_anew(source, label)
            };
            let placed = with_groups(empty, source.groups.len(), nodes)?;
            Fork::plan(&placed, Position::new(label, through), (volume, epoch), identities)
        }
        Base::Own(own, end) => {
            let placed = with_groups(own.clone(), source.groups.len(), nodes)?;
            Fork::of(own, &placed, own.path()?.position_of(end), (volume, label), identities)?.extended(epoch, through)
        }
    }
}

/// Adds groups until there are `count`. Their segments have no identities, because a fork draws its own. If a zone is
/// unavailable, its nodes get their segments later.
pub fn with_groups(
    mut like: VolumeDescriptor,
    count: usize,
    nodes: &[StorageNode],
) -> Result<VolumeDescriptor, ForkError> {
    let revived = Vec::from_iter(nodes.iter().map(|node| StorageNode {
        is_alive: true,
        ..node.clone()
    }));
    let place_on = |nodes| {
        let mut placer = GroupPlacer::new(&like, nodes);
        let place = |number| placer.place(number as u32, std::iter::repeat(SegmentId::from_bytes([0; 16])));
        let groups: Vec<GroupDescriptor> = (like.groups.len()..count).map(place).collect::<Option<_>>()?;
        Some((groups, placer.kinds()))
    };
    let (groups, kinds) = place_on(nodes)
        .or_else(|| place_on(&revived))
        .ok_or(ForkError::NoRoom)?;
    if like.groups.is_empty() {
        like.segments = kinds;
    }
    like.groups.extend(groups);
    Ok(like)
}

/// The size of the next request, after one for `bytes` has taken this long, including the throttle's delay.
pub fn next_part_bytes(bytes: u32, took: Duration) -> u32 {
    let factor = PART_TIME.div_duration_f64(took).min(4.0);
    ((f64::from(bytes) * factor) as u32).clamp(PART_BYTES_MIN, PART_BYTES_MAX)
}

impl Cursor {
    /// The cursor that a source has returned.
    pub fn of(cursor: &VersionCursor) -> Cursor {
        Cursor {
            key: cursor.key.to_vec(),
            above: cursor.above.lsn,
        }
    }

    /// The cursor for a volume with this path.
    pub fn along(&self, path: &Path) -> VersionCursor {
        VersionCursor {
            key: self.key.clone().into(),
            above: path.position_of(self.above),
        }
    }
}

impl Progress {
    /// The start of a transfer. Those segments take part that `fork` counts as filled with the transfer's base.
    pub fn of(fork: &Fork) -> Progress {
        let mut progress = Progress {
            bytes: 0,
            estimates: (0, 0),
            floor: Lsn::ZERO,
            next_group: 0,
            cursors: BTreeMap::new(),
            incomplete: BTreeMap::new(),
            unmade: BTreeMap::new(),
        };
        for group in &fork.planned().groups {
            for (index, member) in group.members.iter().enumerate() {
                match fork.stage(member.segment) {
                    Stage::Filled { floor } => progress.floor = progress.floor.max(floor),
                    Stage::Planned => _ = progress.unmade.entry(group.group).or_default().insert(index),
                    _ => _ = progress.incomplete.entry(group.group).or_default().insert(index),
                }
            }
        }
        progress
    }

    /// The groups of the plan that are not complete, in order.
    pub fn remaining(&self, plan: &VolumeDescriptor) -> Vec<u32> {
        let unstarted = self.next_group..plan.groups.len() as u32;
        self.cursors.keys().copied().chain(unstarted).collect()
    }

    /// Returns where the next pass of a remaining group begins.
    pub fn begin_pass(&mut self, group: u32) -> Cursor {
        self.cursors
            .extend((self.next_group..=group).map(|group| (group, Cursor::default())));
        self.next_group = self.next_group.max(group + 1);
        self.cursors[&group].clone()
    }

    /// All [`Progress::recipients`] have made a pass durable. Its versions are exact from `floor` on.
    pub fn end_pass(&mut self, group: u32, next: Option<Cursor>, bytes: u64, floor: Lsn) {
        assert!(self.cursors.remove(&group).is_some(), "the pass has begun");
        self.cursors.extend(next.map(|next| (group, next)));
        self.bytes += bytes;
        self.floor = self.floor.max(floor);
    }

    /// The source has estimated how much a group has to copy.
    pub fn note_group_size(&mut self, bytes: u64) {
        self.estimates = (self.estimates.0.saturating_add(bytes), self.estimates.1 + 1);
    }

    /// The size of the transfer, if the other groups are like those that were estimated.
    pub fn bytes_expected(&self, plan: &VolumeDescriptor) -> u64 {
        (self.estimates.0 / self.estimates.1.max(1)).saturating_mul(plan.groups.len() as u64)
    }

    /// The full segments of a group that have missed nothing.
    pub fn recipients<'a>(&self, group: &'a GroupDescriptor) -> Vec<&'a MemberDescriptor> {
        let mut members = self.participants(group);
        members.retain(|member| member.kind == SegmentKind::Full);
        members
    }

    /// Continues without these segments, which are repaired from their peers later. Returns `false` if the fork needs them.
    pub fn leave_out(&mut self, group: &GroupDescriptor, segments: &[SegmentId]) -> bool {
        let mut others = self.participants(group);
        others.retain(|member| !segments.contains(&member.segment));
        let is_spare = fork::can_begin_with(group, &others);
        if is_spare {
            let indexes = (0..group.members.len()).filter(|index| segments.contains(&group.members[*index].segment));
            self.incomplete.entry(group.group).or_default().extend(indexes);
        }
        is_spare
    }

    /// The filled fork, once no group remains.
    pub fn finish(&self, plan: &VolumeDescriptor) -> Result<Fork, ForkError> {
        assert!(self.remaining(plan).is_empty(), "every group is complete");
        let stages = plan.groups.iter().flat_map(|group| {
            let members = group.members.iter().enumerate();
            members.map(|(index, member)| (member.segment, self.stage(group, index)))
        });
        Fork::resume(plan.clone(), stages.collect())
    }

    fn participants<'a>(&self, group: &'a GroupDescriptor) -> Vec<&'a MemberDescriptor> {
        let members = group.members.iter().enumerate();
        let members = members.filter(|(index, _)| matches!(self.stage(group, *index), Stage::Filled { .. }));
        members.map(|(_, member)| member).collect()
    }

    /// The stage that a member has when the transfer is complete.
    fn stage(&self, group: &GroupDescriptor, index: usize) -> Stage {
        let is_in =
            |sets: &BTreeMap<u32, BTreeSet<usize>>| sets.get(&group.group).is_some_and(|set| set.contains(&index));
        match (is_in(&self.unmade), is_in(&self.incomplete)) {
            (true, _) => Stage::Planned,
            (false, true) => Stage::Unborn,
            (false, false) => Stage::Filled { floor: self.floor },
        }
    }
}

//! What the holder of the epoch knows of the storage nodes: what the control process says of them, and what they say of themselves.
//!
//! A shell asks and fills it in. It outlives reigns, so that a reign that cannot open the volume knows since when a copy has been lost.

use std::collections::BTreeMap;
use std::time::Duration;

use units::{SegmentId, SegmentKind, VolumeId};

use crate::descriptor::{MemberDescriptor, Unmade, VolumeDescriptor};
use crate::nodes::NodeIndex;
use crate::placement::{Lost, StorageNode, spans_hosts};
use crate::rebalancing::RebalancingLimits;

/// An older report of the control process says nothing of how the nodes are now.
const REPORT_AGE_MAX: Duration = Duration::from_secs(15);
/// An urgent repair waits this long, so that a node or a control process that merely restarts causes none. It never waits longer than
/// a quarter of the usual delay.
const URGENT_AFTER: Duration = Duration::from_secs(3);

/// What the control process reports.
#[derive(Clone, Default, Debug)]
pub struct ControlReport {
    /// When the report came.
    pub received_at: Duration,
    /// Every storage node.
    pub nodes: Vec<StorageNode>,
    /// After so long the holder replaces a lost copy by itself; `None`: only on an operator's order.
    pub replace_after: Option<Duration>,
    /// When copies leave full or slow disks; `None`: never.
    pub heat: Option<RebalancingLimits>,
    /// For how long an operator wants old versions to be kept.
    pub retention_seconds: Option<u64>,
}

/// What a node reports of one of its segments.
#[derive(Clone, Copy, Debug)]
pub struct SegmentReport {
    /// Whose log it keeps.
    pub volume: VolumeId,
    /// It has everything that it ever acknowledged.
    pub vouches: bool,
    /// What it takes on the disk.
    pub layer_bytes: u64,
    /// What it has taken from its peers' layers,
    pub copied_bytes: u64,
    /// and what there is to take, about.
    pub copied_bytes_expected: u64,
}

/// The storage nodes, as far as is known.
#[derive(Clone, Default, Debug)]
pub struct Fleet {
    /// The control process's last report.
    pub control: Option<ControlReport>,
    /// The segments of every node that answers, by the node's name.
    pub segments: BTreeMap<String, BTreeMap<SegmentId, SegmentReport>>,
    lost_since: BTreeMap<SegmentId, Duration>,
    /// Since when the repair of a segment has been urgent.
    urgent_since: BTreeMap<SegmentId, Duration>,
}

impl Fleet {
    /// The nodes, unless the control process has not reported lately.
    pub(crate) fn nodes(&self, now: Duration) -> Option<&[StorageNode]> {
        let report = self.control.as_ref()?;
        (now < report.received_at + REPORT_AGE_MAX).then_some(&report.nodes)
    }

    /// What a member's node reports of it.
    pub fn report_of(&self, member: &MemberDescriptor) -> Option<&SegmentReport> {
        self.segments.get(&member.node)?.get(&member.segment)
    }

    /// Every segment of a volume that a node reports, with the node's name.
    pub(crate) fn segments_of(&self, volume: VolumeId) -> impl Iterator<Item = (&String, SegmentId, &SegmentReport)> {
        self.segments.iter().flat_map(move |(node, segments)| {
            let ours = segments.iter().filter(move |(_, report)| report.volume == volume);
            ours.map(move |(segment, report)| (node, *segment, report))
        })
    }

    /// The copies that are lost: their node answers and does not have them, or they do not vouch. A node that falls silent
    /// changes nothing of that.
    pub(crate) fn find_lost(&mut self, now: Duration, descriptor: &VolumeDescriptor) -> Lost {
        let since = |member: &MemberDescriptor| {
            let known = self.lost_since.get(&member.segment).copied();
            let since = match self.report_of(member) {
                Some(report) if report.vouches => None,
                None if !self.segments.contains_key(&member.node) => known,
                _ => known.or(Some(now)),
            };
            Some((member.segment, since?))
        };
        self.lost_since = descriptor.listed().filter_map(since).collect();
        let replace_after = self.control.as_ref().and_then(|report| report.replace_after);
        let is_overdue = |since: Duration| replace_after.is_some_and(|after| after <= now.saturating_sub(since));
        let is_unmade = |segment: SegmentId| descriptor.unmade.contains(&Unmade(segment));
        let urgent = self.find_urgent(now, descriptor).into_iter();
        let urgent = urgent.map(|segment| (segment, self.urgent_since.get(&segment).copied().unwrap_or(now)));
        self.urgent_since = urgent.collect();
        let urgent_after = replace_after.map_or(URGENT_AFTER, |after| URGENT_AFTER.min(after / 4));
        let urgent = self
            .urgent_since
            .iter()
            .filter(|(_, since)| **since + urgent_after <= now);
        let overdue = self.lost_since.iter();
        let overdue = overdue.filter(|(segment, since)| is_overdue(**since) || is_unmade(**segment));
        Lost {
            overdue: overdue.chain(urgent).map(|(segment, _)| *segment).collect(),
            copies: self.lost_since.keys().copied().collect(),
        }
    }

    /// The segments that do not get the usual time to return, on several hosts: those of a node that was removed, and the missing
    /// full segments of a group that has only one left.
    fn find_urgent(&self, now: Duration, descriptor: &VolumeDescriptor) -> Vec<SegmentId> {
        let Some(nodes) = self
            .nodes(now)
            .filter(|nodes| nodes.iter().any(|node| node.location.is_some()))
        else {
            return Vec::new();
        };
        let index = NodeIndex::new(nodes);
        let removed = descriptor.listed().filter(|member| index.of(member).is_none());
        let mut urgent: Vec<SegmentId> = removed.map(|member| member.segment).collect();
        let is_automatic = self
            .control
            .as_ref()
            .is_some_and(|report| report.replace_after.is_some());
        if !is_automatic || !spans_hosts(nodes) {
            return urgent;
        }
        let is_missing = |member: &&MemberDescriptor| {
            let is_up = self.segments.contains_key(&member.node) || index.of(member).is_some_and(|node| node.is_alive);
            !is_up || self.lost_since.contains_key(&member.segment)
        };
        for group in &descriptor.groups {
            let full = group.members.iter().filter(|member| member.kind == SegmentKind::Full);
            if full.clone().filter(|member| !is_missing(member)).count() == 1 {
                urgent.extend(full.filter(is_missing).map(|member| member.segment));
            }
        }
        urgent
    }
}

/// How often the holder of the epoch acts, and how long it waits. The simulator's histories are short, and so is its pace.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// Between two looks at the fleet while the volume is written,
    pub look: Duration,
    /// and while it is opened.
    pub opening_look: Duration,
    /// Between two steps of a change of members.
    pub change: Duration,
    /// Copies that have not answered an opening after so long may be replaced.
    pub answers: Duration,
    /// The nodes make the segments of a new group within this.
    pub creation: Duration,
    /// After a group could not be made. It doubles with each failure,
    pub retry_min: Duration,
    /// up to this.
    pub retry_max: Duration,
}

impl Default for Pace {
    fn default() -> Pace {
        Pace {
            look: Duration::from_secs(1),
            opening_look: Duration::from_millis(200),
            change: Duration::from_millis(50),
            answers: Duration::from_secs(2),
            creation: Duration::from_secs(5),
            retry_min: Duration::from_millis(500),
            retry_max: Duration::from_secs(30),
        }
    }
}

/// Identities for new segments, none of them twice.
#[derive(Debug)]
pub struct Identities(u128);

impl Identities {
    /// The seed has to be random: it is all that keeps these identities apart from those of other reigns.
    pub fn from_seed(seed: [u8; 16]) -> Identities {
        Identities(u128::from_be_bytes(seed))
    }

    pub(crate) fn draw(&mut self) -> SegmentId {
        // Odd, so that the sum meets every value before it meets one again. Large, so that neighbours differ from their first digit on.
        const STEP: u128 = 0x9E37_79B9_7F4A_7C15_F39C_C060_5CED_C835;
        self.0 = self.0.wrapping_add(STEP);
        SegmentId::from_bytes(self.0.to_be_bytes())
    }
}

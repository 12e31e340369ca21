//! Groups that have lost their write quorum for good get new copies while the volume is opened (`docs/internals/protocol.md`, opening,
//! step 4).
//!
//! The [`Holder`](crate::holder::Holder) notices such a group and ends its reign. [`Rescue`] has the next opening look at the group,
//! and replaces the copies that do not answer.

use std::collections::BTreeSet;
use std::time::Duration;

use units::{GroupId, SegmentId};

use crate::descriptor::{DescriptorError, VolumeDescriptor};
use crate::fleet::{Fleet, Identities, Pace};
use crate::nodes::{NodeIndex, StorageNode, spans_hosts};
use crate::outright::{outright, short_groups};
use crate::placement::Lost;
use crate::recovery::{RecoveryEffect, VolumeRecovery};

/// Whether a volume recovery would give every group a write quorum, if only the `voting` segments answer it.
///
/// Only nodes that are overdue, drained or removed are given up. An urgent repair is no reason to replace the writer, which may still
/// hold its read lease on the other side of a partition.
pub fn can_recover(descriptor: &VolumeDescriptor, nodes: &[StorageNode], voting: &BTreeSet<SegmentId>) -> bool {
    let index = NodeIndex::new(nodes);
    let removed = descriptor.listed().filter(|member| index.of(member).is_none());
    let lost = Lost {
        overdue: removed.map(|member| member.segment).collect(),
        ..Lost::default()
    };
    let short = short_groups(descriptor, |member| voting.contains(&member.segment));
    // These segments are never created.
    let mut identities = Identities::from_seed([0; 16]);
    let plan = outright(descriptor, nodes, &lost, &short, || identities.draw());
    let writable = descriptor
        .groups
        .iter()
        .filter(|group| group.membership().writable(voting));
    writable.count() + plan.rebuilt.len() == descriptor.groups.len()
}

/// What one opening does for groups without a write quorum.
#[derive(Debug)]
pub struct Rescue {
    descriptor: VolumeDescriptor,
    pace: Pace,
    identities: Identities,
    next_look: Duration,
    /// Since when a group has been short of copies.
    short_since: Option<Duration>,
    without_spare: BTreeSet<String>,
    has_lost_copies: bool,
    /// How many new copies there were at the last look, and how many bytes they had.
    copied: (usize, u64),
    progressed_at: Duration,
}

impl Rescue {
    /// For the opening that begins now, with this descriptor.
    pub fn new(now: Duration, descriptor: VolumeDescriptor, pace: Pace, identities: Identities) -> Rescue {
        Rescue {
            descriptor,
            pace,
            identities,
            next_look: now,
            short_since: None,
            without_spare: BTreeSet::new(),
            has_lost_copies: false,
            copied: (0, 0),
            progressed_at: now,
        }
    }

    /// The groups that could be given a write quorum again: the opening has to [look at](VolumeRecovery::look_at) them.
    pub fn groups(&mut self, now: Duration, fleet: &mut Fleet) -> Vec<GroupId> {
        let lost = fleet.find_lost(now, &self.descriptor);
        let Some(nodes) = fleet.nodes(now) else {
            return Vec::new();
        };
        let index = NodeIndex::new(nodes);
        let short = short_groups(&self.descriptor, |member| index.is_available(member, &lost.copies));
        let plan = outright(&self.descriptor, nodes, &lost, &short, || self.identities.draw());
        plan.rebuilt.iter().map(|rebuilt| rebuilt.group).collect()
    }

    /// Time passes: replaces copies that do not answer the opening.
    pub fn tick(
        &mut self,
        now: Duration,
        fleet: &mut Fleet,
        opening: &mut VolumeRecovery,
        effects: &mut Vec<RecoveryEffect>,
    ) -> Result<(), DescriptorError> {
        if now < self.next_look {
            return Ok(());
        }
        self.next_look = now + self.pace.opening_look;
        let lost = fleet.find_lost(now, &self.descriptor);
        self.has_lost_copies = !lost.copies.is_empty();
        let short = opening.short();
        self.short_since = (!short.is_empty()).then(|| self.short_since.unwrap_or(now));
        if let Some((since, nodes)) = self.short_since.zip(fleet.nodes(now)) {
            let is_due = since + self.pace.answers <= now;
            if is_due || spans_hosts(nodes) {
                let plan = outright(&self.descriptor, nodes, &lost, &short, || self.identities.draw());
                self.without_spare = plan.without_spare.into_iter().map(|(_, node, _)| node).collect();
                // A failover does not wait if ending a membership change is enough for a write quorum.
                for rebuilt in plan.rebuilt.iter().filter(|rebuilt| is_due || rebuilt.new.is_empty()) {
                    opening.replace(rebuilt, effects)?;
                }
            }
        }
        let made = opening.being_made();
        let reports = made.iter().filter_map(|made| fleet.report_of(&made.joining));
        let copied = (made.len(), reports.map(|report| report.copied_bytes).sum());
        if self.copied != copied {
            (self.copied, self.progressed_at) = (copied, now);
        }
        Ok(())
    }

    /// When the opening began, or new copies last got on. They take as long as there is to copy: an opening's limit counts from here.
    pub fn progressed_at(&self) -> Duration {
        self.progressed_at
    }

    /// The descriptor as the opening found it.
    pub fn descriptor(&self) -> &VolumeDescriptor {
        &self.descriptor
    }

    /// Nodes whose copies ought to be replaced, while no other node of their zone can take them.
    pub fn without_spare(&self) -> &BTreeSet<String> {
        &self.without_spare
    }

    /// Whether a node answers that has lost its copy.
    pub fn has_lost_copies(&self) -> bool {
        self.has_lost_copies
    }
}

//! Step 4 where a group has lost its write quorum for good: lost copies are replaced outright
//! (`docs/internals/protocol.md`, volume recovery and hole 8).
//!
//! A change of the membership needs a write quorum of the old list, which is not there any more. But the old list is fenced: a
//! read quorum of it has promised, so that nobody acknowledges anything on it, and that quorum has everything acknowledged. New
//! segments are made, and brought complete up to the end like any copy that is behind; the list with them is recorded together
//! with the new timeline.
//!
//! Invariants:
//! - The old list, or both of a joint one, fences the group and tells its end; only then is it replaced. Also where no flush in
//!   flight has a part of the group: what was acknowledged of it may lie on copies that are replaced.
//! - A new segment is born with this recovery's epoch as its promise (hole 9), and counts once it is whole and has everything up
//!   to the end.
//! - Only a new segment that counts takes the place of an old one. The old one may merely be away, and what no list names is
//!   removed: a copy that has the pages would go for one that has none (hole 33).
//! - Until the descriptor is changed, the old list is what the next recovering writer reads: dying here leaves segments
//!   that nobody knows.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use units::{GroupId, SegmentId, SegmentKind};
use wire_format::message::Request;

use super::copying::AskedCopy;
use super::group::AskedGroup;
use super::{Phase, RecoveryEffect, VolumeRecovery};
use crate::descriptor::{DescriptorError, GroupDescriptor, MemberDescriptor, VolumeDescriptor};
use crate::outright::Rebuilt;

/// How long a node may take to have made a segment before it is asked again.
const CREATE_PAUSE: Duration = Duration::from_secs(1);

/// A segment that this recovery makes.
#[derive(Debug)]
pub(super) struct Birth {
    /// The copy whose place it is to take.
    leaving: MemberDescriptor,
    node: String,
    request: Request,
    asked_at: Duration,
}

/// A copy that a volume recovery makes in the place of a lost one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BeingMade {
    /// The group.
    pub group: GroupId,
    /// The node that has lost its copy.
    pub leaving: String,
    /// The new copy.
    pub joining: MemberDescriptor,
}

impl VolumeRecovery {
    /// Also looks at this group, although no flush in flight may name it: it has lost its write quorum, and is to be given
    /// another one. To be called before anything is heard.
    pub fn look_at(&mut self, id: GroupId, effects: &mut Vec<RecoveryEffect>) {
        let Some(descriptor) = self.descriptor.group(id) else {
            return;
        };
        if id != GroupId::LEAD && matches!(self.phase, Phase::Promising) && self.looked_at.insert(id) {
            let group = AskedGroup::new(descriptor);
            effects.push(RecoveryEffect::Connect(id, group.members()));
            self.named.insert(id, group);
        }
        self.check();
    }

    /// Groups that are fenced, but have no write quorum among the copies that answer: which of them do. Empty before the end is
    /// known, and once the descriptor is being changed.
    pub fn short(&self) -> BTreeMap<GroupId, BTreeSet<SegmentId>> {
        if !matches!(self.phase, Phase::Copying) {
            return BTreeMap::new();
        }
        let groups =
            std::iter::once((GroupId::LEAD, &self.lead)).chain(self.named.iter().map(|(id, group)| (*id, group)));
        let counting = groups.map(|(id, group)| {
            let copies = group.copies.values().filter(|copy| copy.connected && copy.counts());
            (
                id,
                group,
                copies.map(|copy| copy.member.segment).collect::<BTreeSet<_>>(),
            )
        });
        let short = counting.filter(|(_, group, counting)| !group.membership.writable(counting));
        short.map(|(id, _, counting)| (id, counting)).collect()
    }

    /// Replaces copies of a group that is [`VolumeRecovery::short`] of them, once. What does not fit its membership changes nothing.
    pub fn replace(&mut self, rebuilt: &Rebuilt, effects: &mut Vec<RecoveryEffect>) -> Result<(), DescriptorError> {
        let id = rebuilt.group;
        let is_replaced = self.replaced.contains_key(&id);
        let Some(entry) = self
            .descriptor
            .group(id)
            .filter(|_| !is_replaced && self.short().contains_key(&id))
        else {
            return Ok(());
        };
        let next = entry.with_one_list(rebuilt.members.clone());
        let group = match id {
            GroupId::LEAD => Some(&mut self.lead),
            _ => self.named.get_mut(&id),
        };
        let Some(group) = group else {
            return Ok(());
        };
        group.find_end(&self.path);
        group.count_by(&next);
        let mut new = Vec::new();
        for member in &next.members {
            let Some(leaving) = rebuilt.new.get(&member.segment) else {
                continue;
            };
            let gives = |giver: &&MemberDescriptor| {
                let has_enough = member.kind == SegmentKind::Tail || giver.kind == SegmentKind::Full;
                has_enough && !rebuilt.new.contains_key(&giver.segment)
            };
            let birth = Birth {
                leaving: leaving.clone(),
                node: member.node.clone(),
                request: Request::CreateSegment {
                    volume: self.descriptor.volume,
                    engine: self.descriptor.engine.clone(),
                    group: id,
                    segment: member.segment,
                    kind: member.kind,
                    epoch: self.epoch,
                    path: self.path.clone(),
                    members: next.members.iter().map(MemberDescriptor::member).collect(),
                    copy_from: next
                        .members
                        .iter()
                        .filter(gives)
                        .map(MemberDescriptor::member)
                        .collect(),
                },
                asked_at: self.now,
            };
            effects.push(birth.effect());
            new.push(member.member());
            let copy = AskedCopy {
                birth: Some(birth),
                ..AskedCopy::new(member.member())
            };
            group.copies.insert(member.segment, copy);
        }
        self.replaced.insert(id, next);
        effects.push(RecoveryEffect::Connect(id, new));
        self.check();
        Ok(())
    }

    /// Copies that are being made in the place of lost ones.
    pub fn being_made(&self) -> Vec<BeingMade> {
        let members = self
            .replaced
            .iter()
            .flat_map(|(id, next)| next.members.iter().map(|member| (*id, member)));
        let made = members.filter_map(|(group, member)| {
            let copy = self.groups().find_map(|asked| asked.copies.get(&member.segment))?;
            Some(BeingMade {
                group,
                leaving: copy.birth.as_ref()?.leaving.node.clone(),
                joining: member.clone(),
            })
        });
        made.collect()
    }

    /// Every group has its write quorum. New segments that are no part of it give their places back to the old copies, which the
    /// holder replaces one after the other, while the log goes on.
    pub(super) fn give_up_unfinished(&mut self) {
        for (id, next) in &mut self.replaced {
            let group = match *id {
                GroupId::LEAD => &mut self.lead,
                _ => self.named.get_mut(id).expect("a replaced group was asked"),
            };
            for member in &mut next.members {
                let copy = &group.copies[&member.segment];
                let Some(birth) = copy.birth.as_ref().filter(|_| !group.is_complete(copy)) else {
                    continue;
                };
                *member = birth.leaving.clone();
                group.copies.insert(member.segment, AskedCopy::new(member.member()));
            }
            group.count_by(next);
        }
    }

    /// Nodes that have not made their segment in time are asked once more.
    pub(super) fn make_again(&mut self, effects: &mut Vec<RecoveryEffect>) {
        let now = self.now;
        for copy in self.groups_mut().flat_map(|group| group.copies.values_mut()) {
            let is_made = copy.promised.is_some();
            if let Some(birth) = copy
                .birth
                .as_mut()
                .filter(|birth| !is_made && birth.asked_at + CREATE_PAUSE <= now)
            {
                birth.asked_at = now;
                effects.push(birth.effect());
            }
        }
    }

    /// The descriptor as this recovery is to leave it: the new timeline, and the replaced memberships.
    pub(super) fn next_descriptor(&self) -> VolumeDescriptor {
        let opened = self.descriptor.opened_by(self.epoch, self.candidate.branch.lsn);
        self.replaced
            .values()
            .cloned()
            .fold(opened, |descriptor, group: GroupDescriptor| {
                descriptor.with_group(group)
            })
    }
}

impl AskedGroup {
    /// Only the copies of this list count from now on, and only they are asked.
    fn count_by(&mut self, list: &GroupDescriptor) {
        self.membership = list.membership();
        let is_listed = |segment: &SegmentId| list.members.iter().any(|member| member.segment == *segment);
        self.copies.retain(|segment, _| is_listed(segment));
        self.fetching
            .retain(|source, fetch| is_listed(source) && is_listed(&fetch.target));
    }
}

impl Birth {
    fn effect(&self) -> RecoveryEffect {
        RecoveryEffect::Create {
            node: self.node.clone(),
            request: self.request.clone(),
        }
    }
}

//! The volume gets another group before those that it has are full: six segments first, then the descriptor, then stripes.
//!
//! No commit waits for that, or for a failure of it: log goes to the groups that there are, beyond their size if it has to.

use std::collections::BTreeMap;
use std::time::Duration;

use units::{GroupId, SegmentId};

use super::effect::{HolderEffect, Notice};
use super::{Amendment, Holder};
use crate::descriptor::{GroupDescriptor, MemberDescriptor};
use crate::fleet::Fleet;
use crate::growth;
use crate::recovered::GroupMembers;

const HAS_PATH: &str = "the volume was opened along its path";

/// One reign's growth: at most one group is being made.
#[derive(Default, Debug)]
pub(super) struct Growth {
    /// The group that is being made, or was tried last: an attempt that is repeated finds the segments that were made.
    group: Option<GroupDescriptor>,
    step: Step,
    /// When the attempt is given up, or the next one may begin.
    deadline: Duration,
    /// The pause after the last failure.
    pause: Duration,
}

#[derive(Default, Debug)]
enum Step {
    #[default]
    Idle,
    /// These segments are not made yet, each with its node.
    Creating(BTreeMap<SegmentId, String>),
    Recording,
}

impl Growth {
    pub(super) fn makes(&self, segment: SegmentId) -> bool {
        let mut members = self.group.iter().flat_map(|group| &group.members);
        members.any(|member| member.segment == segment)
    }

    pub(super) fn is_recording(&self) -> bool {
        matches!(self.step, Step::Recording)
    }
}

impl Holder {
    /// Whether a group is being made.
    pub fn is_growing(&self) -> bool {
        self.growth.group.is_some()
    }

    pub(super) fn grow(&mut self, now: Duration, fleet: &Fleet, wants_group: bool, effects: &mut Vec<HolderEffect>) {
        match &self.growth.step {
            _ if now < self.growth.deadline => {}
            Step::Idle if wants_group => self.begin_group(now, fleet, effects),
            Step::Creating(missing) => {
                let nodes: Vec<&str> = missing.values().map(String::as_str).collect();
                let why = format!("no segment was made on {}", nodes.join(", "));
                self.postpone_group(now, why, effects);
            }
            Step::Idle | Step::Recording => {}
        }
    }

    fn begin_group(&mut self, now: Duration, fleet: &Fleet, effects: &mut Vec<HolderEffect>) {
        // Without the control process no group could be recorded either.
        let Some(nodes) = fleet.nodes(now) else { return };
        let fresh = || std::array::from_fn(|_| self.identities.draw());
        let Some(group) = growth::next_group(&self.descriptor, nodes, self.growth.group.as_ref(), fresh) else {
            let why = "not every zone has two storage nodes that can take a copy: alive, with room, and not to be drained or replaced";
            return self.postpone_group(now, why.to_owned(), effects);
        };
        let path = self.descriptor.path().expect(HAS_PATH);
        effects.extend(group.members.iter().map(|member| HolderEffect::Call {
            node: member.node.clone(),
            request: growth::create_segment(&self.descriptor, &path, &group, member.segment),
        }));
        let missing = group.members.iter().map(|member| (member.segment, member.node.clone()));
        self.growth.step = Step::Creating(missing.collect());
        self.growth.deadline = now + self.pace.creation;
        self.growth.group = Some(group);
    }

    fn postpone_group(&mut self, now: Duration, why: String, effects: &mut Vec<HolderEffect>) {
        let growth = &mut self.growth;
        let again_in = (2 * growth.pause).clamp(self.pace.retry_min, self.pace.retry_max);
        (growth.step, growth.pause, growth.deadline) = (Step::Idle, again_in, now + again_in);
        effects.push(HolderEffect::Notice(Notice::NotGrown { why, again_in }));
    }

    pub(super) fn created_for_new_group(&mut self, segment: SegmentId, effects: &mut Vec<HolderEffect>) {
        let (Step::Creating(missing), Some(group)) = (&mut self.growth.step, &self.growth.group) else {
            return;
        };
        missing.remove(&segment);
        if missing.is_empty() {
            self.growth.step = Step::Recording;
            self.amend(Amendment::NewGroup(group.clone()), effects);
        }
    }

    pub(super) fn new_group_recorded(&mut self, entry: &GroupDescriptor, effects: &mut Vec<HolderEffect>) {
        self.growth = Growth::default();
        effects.push(HolderEffect::AddGroup(GroupMembers {
            group: GroupId::from_raw(entry.group),
            membership: entry.membership(),
            members: entry.members.iter().map(MemberDescriptor::member).collect(),
            last: Some(self.descriptor.path().expect(HAS_PATH).start()),
        }));
    }
}

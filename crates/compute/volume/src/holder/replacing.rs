//! Which changes of members the holder begins, goes on with and calls off. The steps of one change are [`Change`]'s.

use std::collections::BTreeSet;
use std::time::Duration;

use units::{GroupId, SegmentId, SegmentKind};

use super::effect::{Abdication, HolderEffect, Notice};
use super::planning::{CHANGES_MAX, Placement, PlacementInputs, Planning};
use super::{Amendment, Holder, WriterStanding};
use crate::creation;
use crate::descriptor::MemberDescriptor;
use crate::fleet::Fleet;
use crate::membership::{Change, ChangeEffect, Outcome};
use crate::nodes::NodeIndex;
use crate::outright::{outright, short_groups};
use crate::placement::{self, DesiredState, Lost, Replacement, StorageNode, is_wished_away};
use crate::shipper::CopyStanding;

/// So many looks in a row must find a group hopeless before the reign ends over it.
const HOPELESS_LOOKS_MIN: u32 = 3;
/// Spreading pauses for so many looks after a change was undone.
const SPREADING_PAUSE_LOOKS: u32 = 10;

/// A change of members that is under way.
#[derive(Debug)]
pub struct RunningChange {
    /// Its steps.
    pub change: Change,
    /// Why it began, if that was to spread its group or to relieve a disk.
    pub why: Option<String>,
    /// An operator ordered it, and may call it off.
    is_wished: bool,
    /// It is undone if commits would have to wait for its new segment, as happens when another host fails meanwhile.
    yields_to_commits: bool,
}

/// Why a change begins.
enum Cause {
    /// The segment is lost, or an operator wants it replaced.
    Repair,
    Rebalancing {
        why: String,
    },
    Spreading {
        why: &'static str,
        kind: SegmentKind,
    },
}

impl Holder {
    pub(super) fn group_joined_by(&self, segment: SegmentId) -> Option<GroupId> {
        let mut changes = self.changes.values().map(|running| &running.change);
        changes
            .find(|change| change.joining().segment == segment)
            .map(Change::group)
    }

    pub(super) fn tick_changes(
        &mut self,
        now: Duration,
        fleet: &Fleet,
        standing: &WriterStanding<'_>,
        effects: &mut Vec<HolderEffect>,
    ) {
        for group in self.changes.keys().copied().collect::<Vec<_>>() {
            let copies = (standing.copies_of)(group);
            let yields_to_commits = self.changes[&group].yields_to_commits;
            self.step_change(group, fleet, effects, |change, steps| {
                if yields_to_commits && change.blocks_writes(&copies) {
                    change.abort();
                }
                change.tick(now, &copies, steps);
            });
        }
    }

    /// Begins and calls off changes, as the storage nodes are now.
    pub(super) fn look_for_changes(
        &mut self,
        now: Duration,
        fleet: &mut Fleet,
        standing: &WriterStanding<'_>,
        effects: &mut Vec<HolderEffect>,
    ) {
        let lost = fleet.find_lost(now, &self.descriptor);
        let Some(report) = &fleet.control else { return };
        self.resume_changes(&report.nodes, effects);
        let index = NodeIndex::new(&report.nodes);
        self.call_off_changes(&index, &lost);
        // What was reported long ago is no reason to move anything.
        let Some(nodes) = fleet.nodes(now) else { return };
        self.withdraw_fulfilled_wishes(nodes, effects);
        self.hopeless = self.find_hopeless_groups(nodes, &lost, standing, effects);
        self.place(now, fleet, lost, effects);
    }

    /// Begins the changes that the placement calls for, or asks for a new one if its inputs have changed.
    pub(super) fn place(&mut self, now: Duration, fleet: &Fleet, lost: Lost, effects: &mut Vec<HolderEffect>) {
        let Some(nodes) = fleet.nodes(now) else {
            return;
        };
        let inputs = PlacementInputs {
            descriptor: self.descriptor.clone(),
            nodes: nodes.to_vec(),
            reached: fleet.segments.keys().cloned().collect(),
            lost,
        };
        let placement = match std::mem::replace(&mut self.planning, Planning::Running) {
            Planning::Done(last) if last.inputs.is_equivalent_to(&inputs) => last,
            Planning::Done(_) | Planning::NotBegun => return effects.push(HolderEffect::Plan(inputs)),
            Planning::Running => return,
        };
        let index = NodeIndex::new(nodes);
        self.repair(&placement.repairs, &index, effects);
        if placement.repairs.replacements.is_empty() {
            self.spread(&placement, &index, effects);
            self.rebalance(now, fleet, &inputs, &index, effects);
        }
        self.planning = Planning::Done(placement);
    }

    fn repair(&mut self, plan: &placement::Plan, index: &NodeIndex<'_>, effects: &mut Vec<HolderEffect>) {
        let known = std::mem::take(&mut self.without_spare);
        for (group, node, zone) in &plan.without_spare {
            self.without_spare.insert(node.clone());
            if !known.contains(node) {
                effects.push(HolderEffect::Notice(Notice::WithoutSpare(*group, node.clone(), *zone)));
            }
        }
        for replacement in &plan.replacements {
            // Where a write quorum is lost, a change would never come to an end.
            let is_possible =
                !self.changes.contains_key(&replacement.group) && !self.hopeless.contains(&replacement.group);
            if self.changes.len() < CHANGES_MAX && is_possible {
                self.begin_change(replacement.clone(), Cause::Repair, index, effects);
            }
        }
    }

    /// Moves one segment away from a full or slow disk, if nothing else moves.
    fn rebalance(
        &mut self,
        now: Duration,
        fleet: &Fleet,
        inputs: &PlacementInputs,
        index: &NodeIndex<'_>,
        effects: &mut Vec<HolderEffect>,
    ) {
        let PlacementInputs { nodes, lost, .. } = inputs;
        let limits = fleet.control.as_ref().and_then(|report| report.heat.as_ref());
        let Some(limits) = limits.filter(|_| self.changes.is_empty()) else {
            return;
        };
        let segments = fleet.segments_of(self.descriptor.volume);
        let bytes = segments
            .map(|(_, segment, report)| (segment, report.layer_bytes))
            .collect();
        if let Some(chosen) = self
            .heat
            .decide(now, limits, &self.descriptor, nodes, &bytes, &lost.copies)
        {
            effects.push(HolderEffect::Notice(Notice::Rebalancing(chosen.clone())));
            let replacement = Replacement {
                group: chosen.group,
                leaving: chosen.leaving,
                to: chosen.to,
                is_reversible: false,
            };
            self.begin_change(replacement, Cause::Rebalancing { why: chosen.why }, index, effects);
        }
    }

    /// Begins changes that spread groups over zones, hosts and disks. One slot stays free for repairs.
    fn spread(&mut self, placement: &Placement, index: &NodeIndex<'_>, effects: &mut Vec<HolderEffect>) {
        if 0 < self.spreading_pause_looks {
            self.spreading_pause_looks -= 1;
            return;
        }
        for &(ref replacement, kind, why) in &placement.spreading {
            if self.changes.len() < CHANGES_MAX - 1 && !self.changes.contains_key(&replacement.group) {
                self.begin_change(replacement.clone(), Cause::Spreading { why, kind }, index, effects);
            }
        }
    }

    /// Goes on with what an earlier reign recorded.
    fn resume_changes(&mut self, nodes: &[StorageNode], effects: &mut Vec<HolderEffect>) {
        let is_drained = |copy: &MemberDescriptor| {
            nodes
                .iter()
                .any(|node| node.name == copy.node && node.wish == DesiredState::Drain)
        };
        for entry in &self.descriptor.groups {
            let group = GroupId::from_raw(entry.group);
            if !self.changes.contains_key(&group)
                && let Some(change) = Change::resume(entry, !entry.leaving().is_some_and(is_drained))
            {
                effects.push(HolderEffect::Notice(Notice::Resumed(change.progress())));
                effects.push(HolderEffect::Wake(group));
                let yields_to_commits = placement::spans_hosts(nodes);
                self.changes.insert(
                    group,
                    RunningChange {
                        change,
                        why: None,
                        is_wished: false,
                        yields_to_commits,
                    },
                );
            }
        }
    }

    fn call_off_changes(&mut self, nodes: &NodeIndex<'_>, lost: &Lost) {
        for RunningChange { change, is_wished, .. } in self.changes.values_mut() {
            let is_withdrawn = *is_wished && !is_wished_away(change.leaving(), nodes);
            // The removal of a host does not wait until a change gives up on its node.
            let target = nodes.of(change.joining());
            let is_target_removed =
                target.is_some_and(|node| node.location.is_some() && node.wish == DesiredState::Drain);
            // A new copy that lost something before it was whole never will be: the next look makes another one.
            if is_withdrawn || is_target_removed || lost.overdue.contains(&change.joining().segment) {
                change.abort();
            }
        }
    }

    /// An order to replace copies is fulfilled when no list names any of them.
    fn withdraw_fulfilled_wishes(&self, nodes: &[StorageNode], effects: &mut Vec<HolderEffect>) {
        for node in nodes {
            if let DesiredState::Replace(copies) = &node.wish
                && !self.descriptor.listed().any(|member| copies.contains(&member.segment))
            {
                let (node, wish) = (node.name.clone(), DesiredState::Keep);
                effects.push(HolderEffect::SetDesiredState { node, wish });
            }
        }
    }

    /// Groups that no ordinary change can help. The holder abdicates if an opening can give one of them a write quorum again.
    fn find_hopeless_groups(
        &mut self,
        nodes: &[StorageNode],
        lost: &Lost,
        standing: &WriterStanding<'_>,
        effects: &mut Vec<HolderEffect>,
    ) -> BTreeSet<GroupId> {
        let index = NodeIndex::new(nodes);
        let seems_useful = |member: &MemberDescriptor| index.is_available(member, &lost.copies);
        if self.descriptor.listed().all(seems_useful) {
            self.hopeless_looks = 0;
            return BTreeSet::new();
        }
        // A copy that acknowledges is of use, whatever the control process says of its node.
        let groups = self
            .descriptor
            .groups
            .iter()
            .map(|entry| GroupId::from_raw(entry.group));
        let counting = groups.flat_map(standing.copies_of).filter(CopyStanding::counts);
        let counting: BTreeSet<SegmentId> = counting.map(|copy| copy.member.segment).collect();
        let short = short_groups(&self.descriptor, |member| {
            counting.contains(&member.segment) || seems_useful(member)
        });
        let plan = outright(&self.descriptor, nodes, lost, &short, || self.identities.draw());
        self.hopeless_looks = if plan.rebuilt.is_empty() {
            0
        } else {
            self.hopeless_looks + 1
        };
        if HOPELESS_LOOKS_MIN <= self.hopeless_looks {
            effects.push(HolderEffect::Abdicate(Abdication::QuorumLost(plan.rebuilt[0].group)));
        }
        short.into_keys().collect()
    }

    fn begin_change(
        &mut self,
        replacement: Replacement,
        cause: Cause,
        nodes: &NodeIndex<'_>,
        effects: &mut Vec<HolderEffect>,
    ) {
        const PLANNED: &str = "the replacement was planned from this record";
        let Replacement {
            group,
            leaving,
            to,
            is_reversible,
        } = replacement;
        let entry = self.descriptor.group(group).expect(PLANNED);
        let left = entry
            .members
            .iter()
            .find(|member| member.segment == leaving)
            .expect(PLANNED);
        let yields_to_commits = to.location.is_some();
        let (why, kind) = match cause {
            Cause::Repair => (None, left.kind),
            Cause::Rebalancing { why } => (Some(why), left.kind),
            Cause::Spreading { why, kind } => (Some(why.to_owned()), kind),
        };
        let joining = MemberDescriptor {
            segment: self.identities.draw(),
            node: to.name,
            address: to.address,
            zone: to.zone,
            kind,
        };
        let change = Change::new(entry, leaving, joining, is_reversible).expect(PLANNED);
        effects.push(HolderEffect::Notice(Notice::Began(change.progress())));
        effects.push(HolderEffect::Wake(group));
        let is_wished = is_wished_away(left, nodes);
        self.changes.insert(
            group,
            RunningChange {
                change,
                why,
                is_wished,
                yields_to_commits,
            },
        );
    }

    /// Moves one change on.
    pub(super) fn step_change(
        &mut self,
        group: GroupId,
        fleet: &Fleet,
        effects: &mut Vec<HolderEffect>,
        act: impl FnOnce(&mut Change, &mut Vec<ChangeEffect>),
    ) {
        let mut steps = Vec::new();
        act(
            &mut self.changes.get_mut(&group).expect("the group has a change").change,
            &mut steps,
        );
        for step in steps {
            match step {
                ChangeEffect::Create(member) => {
                    let entry = self.descriptor.group(group).expect("groups stay in the record");
                    let request = creation::create_copy(&self.descriptor, entry, &member);
                    let request = request.expect("the volume was opened along its path");
                    effects.push(HolderEffect::Call {
                        node: member.node,
                        request,
                    });
                }
                ChangeEffect::Count { membership, members } => effects.push(HolderEffect::Count {
                    group,
                    membership,
                    members,
                }),
                ChangeEffect::Record(entry) => self.amend(Amendment::Members(entry), effects),
                ChangeEffect::Remove(loser) => effects.push(self.removal(loser.node, loser.segment)),
                ChangeEffect::Ended(outcome) => self.end_change(group, outcome, fleet, effects),
            }
        }
    }

    fn end_change(&mut self, group: GroupId, outcome: Outcome, fleet: &Fleet, effects: &mut Vec<HolderEffect>) {
        let change = self.changes.remove(&group).expect("the group has a change").change;
        if outcome == Outcome::TakenBack {
            self.spreading_pause_looks = SPREADING_PAUSE_LOOKS;
        }
        effects.push(HolderEffect::Notice(Notice::Ended(change.progress(), outcome)));
        // The copy came back: the operator who wanted it replaced has six copies again.
        let leaving = change.leaving();
        let mut nodes = fleet.control.iter().flat_map(|report| &report.nodes);
        if outcome == Outcome::TakenBack
            && let Some(node) = nodes.find(|node| node.name == leaving.node && node.is_alive)
            && let DesiredState::Replace(copies) = &node.wish
        {
            let others = copies.iter().copied().filter(|copy| *copy != leaving.segment);
            let (node, wish) = (node.name.clone(), DesiredState::Replace(others.collect()));
            effects.push(HolderEffect::SetDesiredState { node, wish });
        }
    }
}

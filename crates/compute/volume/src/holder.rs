//! What the holder of the epoch does beside writing: it replaces copies, adds groups, and alone changes the volume's descriptor
//! (`docs/internals/protocol.md`).
//!
//! [`Holder`] is a state machine without I/O. The instance process and the simulator carry out its effects.
//!
//! Invariants:
//! - One swap of the descriptor is under way at most. Each builds on the one before, whose outcome is known.
//! - Nothing counts that the descriptor does not say yet, but for a joint list: that only asks more of a commit.
//! - The holder has a segment removed only if no list names it, and the reign is not making it.

mod effect;
mod growing;
mod planning;
mod replacing;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use units::{Epoch, GroupId, SegmentId};
use wire_format::Request;

use crate::descriptor::{GroupDescriptor, VolumeDescriptor};
use crate::fleet::{Fleet, Identities, Pace};
use crate::placement;
use crate::rebalancing::Rebalancer;
use crate::shipper::CopyStanding;
pub use effect::{Abdication, HolderEffect, Notice};
use growing::Growth;
use planning::Planning;
pub use planning::{CHANGES_MAX, Placement, PlacementInputs};
pub use replacing::RunningChange;

/// What the holder has to know of the writer.
pub struct WriterStanding<'a> {
    /// How the copies of a group are: [`Shipper::standing_of`](crate::Shipper::standing_of).
    pub copies_of: &'a dyn Fn(GroupId) -> Vec<CopyStanding>,
    /// The groups that there are fill up.
    pub wants_group: bool,
}

/// One change of the descriptor.
#[derive(Debug)]
enum Amendment {
    Members(GroupDescriptor),
    NewGroup(GroupDescriptor),
    Retention { seconds: u64 },
    FirstStartDone,
}

impl Amendment {
    fn applied_to(&self, descriptor: &VolumeDescriptor) -> VolumeDescriptor {
        match self {
            Amendment::Members(group) => descriptor.with_group(group.clone()),
            Amendment::NewGroup(group) => VolumeDescriptor {
                groups: descriptor.groups.iter().chain([group]).cloned().collect(),
                ..descriptor.clone()
            },
            Amendment::FirstStartDone => VolumeDescriptor {
                first_start: None,
                ..descriptor.clone()
            },
            Amendment::Retention { seconds } => VolumeDescriptor {
                retention_seconds: *seconds,
                ..descriptor.clone()
            },
        }
    }
}

/// The holder of one epoch, from the end of its opening on.
#[derive(Debug)]
pub struct Holder {
    epoch: Epoch,
    pace: Pace,
    identities: Identities,
    /// As the metadata store has it.
    descriptor: Arc<VolumeDescriptor>,
    has_started: bool,
    /// The oldest is on its way to the metadata store.
    amendments: VecDeque<Amendment>,
    changes: BTreeMap<GroupId, RunningChange>,
    planning: Planning,
    /// The groups that had no write quorum at the last look.
    hopeless: BTreeSet<GroupId>,
    without_spare: BTreeSet<String>,
    heat: Rebalancer,
    /// Looks in a row that found a group which only an opening can help.
    hopeless_looks: u32,
    /// Looks that pass before segments are spread again.
    spreading_pause_looks: u32,
    growth: Growth,
    next_look: Duration,
    next_change: Duration,
}

impl Holder {
    /// Of the reign that has just opened the volume, and left this descriptor.
    pub fn new(epoch: Epoch, descriptor: VolumeDescriptor, pace: Pace, identities: Identities) -> Holder {
        Holder {
            epoch,
            pace,
            identities,
            descriptor: Arc::new(descriptor),
            planning: Planning::NotBegun,
            hopeless: BTreeSet::new(),
            has_started: false,
            amendments: VecDeque::new(),
            changes: BTreeMap::new(),
            without_spare: BTreeSet::new(),
            heat: Rebalancer::default(),
            hopeless_looks: 0,
            spreading_pause_looks: 0,
            growth: Growth::default(),
            next_look: Duration::ZERO,
            next_change: Duration::ZERO,
        }
    }

    /// Time passes.
    pub fn tick(
        &mut self,
        now: Duration,
        fleet: &mut Fleet,
        standing: &WriterStanding<'_>,
        effects: &mut Vec<HolderEffect>,
    ) {
        // Before the look: a change that begins there takes its first step when its group has been woken.
        if self.next_change <= now {
            self.next_change = now + self.pace.change;
            self.tick_changes(now, fleet, standing, effects);
        }
        if self.next_look <= now {
            self.next_look = now + self.pace.look;
            self.remove_strays(fleet, effects);
            self.look_for_changes(now, fleet, standing, effects);
        }
        self.grow(now, fleet, standing.wants_group, effects);
        let wanted = fleet.control.as_ref().and_then(|report| report.retention_seconds);
        if let Some(seconds) = wanted.filter(|wanted| *wanted != self.descriptor.retention_seconds)
            && self.amendments.is_empty()
        {
            self.amend(Amendment::Retention { seconds }, effects);
        }
        if self.has_started && self.descriptor.first_start.is_some() && self.amendments.is_empty() {
            self.amend(Amendment::FirstStartDone, effects);
        }
        self.check();
    }

    /// The server has started, and what it did for [`VolumeDescriptor::first_start`] is durable.
    pub fn note_started(&mut self) {
        self.has_started = true;
    }

    /// A node has made a segment. Of one that it does not make, the holder need not hear: it asks again, or gives up.
    pub fn created(&mut self, segment: SegmentId, fleet: &Fleet, effects: &mut Vec<HolderEffect>) {
        match self.group_joined_by(segment) {
            Some(group) => self.step_change(group, fleet, effects, |change, steps| change.created(steps)),
            None => self.created_for_new_group(segment, effects),
        }
        self.check();
    }

    /// The outcome of the last [`HolderEffect::Swap`]. `false`: another instance has taken an epoch.
    pub fn swapped(&mut self, is_swapped: bool, fleet: &Fleet, effects: &mut Vec<HolderEffect>) {
        if !is_swapped {
            // Joint lists go on counting until the reign has ended: the holder cannot know what the next one has found.
            effects.push(HolderEffect::Abdicate(Abdication::Superseded));
            return;
        }
        let amendment = self.amendments.pop_front().expect("a swap was asked for");
        self.descriptor = Arc::new(amendment.applied_to(&self.descriptor));
        self.swap_next(effects);
        match amendment {
            Amendment::Members(entry) => {
                let group = GroupId::from_raw(entry.group);
                self.step_change(group, fleet, effects, |change, steps| change.recorded(steps));
            }
            Amendment::NewGroup(entry) => self.new_group_recorded(&entry, effects),
            Amendment::Retention { .. } | Amendment::FirstStartDone => {}
        }
        self.check();
    }

    /// The outcome of the last [`HolderEffect::Plan`]. It is planned again if its inputs have changed meanwhile.
    pub fn planned(&mut self, now: Duration, placement: Placement, fleet: &mut Fleet, effects: &mut Vec<HolderEffect>) {
        self.planning = Planning::Done(Box::new(placement));
        let lost = fleet.find_lost(now, &self.descriptor);
        self.place(now, fleet, lost, effects);
        self.check();
    }

    /// The descriptor as the metadata store has it. A swap that is under way is not in it.
    pub fn descriptor(&self) -> &VolumeDescriptor {
        &self.descriptor
    }

    /// The copies that are being replaced.
    pub fn changes(&self) -> impl ExactSizeIterator<Item = &RunningChange> {
        self.changes.values()
    }

    /// Nodes whose copies ought to be replaced, while no other node of their zone can take them.
    pub fn without_spare(&self) -> &BTreeSet<String> {
        &self.without_spare
    }

    /// Whether the reign is making this segment, or is going to try again.
    pub fn makes(&self, segment: SegmentId) -> bool {
        self.group_joined_by(segment).is_some() || self.growth.makes(segment)
    }

    /// Panics if an invariant does not hold.
    fn check(&self) {
        let mut new_groups = 0;
        for amendment in &self.amendments {
            match amendment {
                Amendment::Members(entry) => {
                    let group = GroupId::from_raw(entry.group);
                    assert!(self.changes.contains_key(&group), "a change waits for its swap");
                    let recorded = self
                        .descriptor
                        .group(group)
                        .map(|recorded| recorded.membership_version + 1);
                    assert_eq!(
                        recorded,
                        Some(entry.membership_version),
                        "no version of a list is skipped"
                    );
                }
                Amendment::NewGroup(entry) => {
                    new_groups += 1;
                    assert_eq!(
                        entry.group as usize,
                        self.descriptor.groups.len(),
                        "groups are numbered in order"
                    );
                }
                Amendment::Retention { .. } | Amendment::FirstStartDone => {}
            }
        }
        assert_eq!(
            new_groups,
            usize::from(self.growth.is_recording()),
            "one group is recorded at a time"
        );
    }

    fn amend(&mut self, amendment: Amendment, effects: &mut Vec<HolderEffect>) {
        self.amendments.push_back(amendment);
        if self.amendments.len() == 1 {
            self.swap_next(effects);
        }
    }

    fn swap_next(&self, effects: &mut Vec<HolderEffect>) {
        let next = self.amendments.front().map(|next| next.applied_to(&self.descriptor));
        effects.extend(next.map(HolderEffect::Swap));
    }

    /// Strays are copies that were replaced while their node was away, and those that were made for what was never recorded.
    fn remove_strays(&self, fleet: &Fleet, effects: &mut Vec<HolderEffect>) {
        let held = fleet
            .segments_of(self.descriptor.volume)
            .map(|(node, segment, _)| (node, segment));
        for (node, segment) in placement::strays(&self.descriptor, held, |segment| self.makes(segment)) {
            effects.push(self.removal(node.clone(), segment));
        }
    }

    fn removal(&self, node: String, segment: SegmentId) -> HolderEffect {
        let epoch = self.epoch;
        let request = Request::RemoveSegment { segment, epoch };
        HolderEffect::Call { node, request }
    }
}

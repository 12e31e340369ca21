//! A fork: a new volume whose history leaves another's at a cut. Clones, backtracks and restores are forks (`docs/internals/protocol.md`).
//!
//! [`Fork`] is a state machine without I/O. Its shell asks what [`Fork::questions`] names, passes the answers on, and goes to the next
//! [`Step`] once [`Fork::is_enough`]. Every question may be asked again. The source is only read: it does not know of its forks.
//!
//! Invariants:
//! - A full copy begins only with everything of its group up to the cut, and with nothing folded above it.
//! - A copy that was not filled has no vote until it has copied its peers.

use std::collections::{BTreeMap, BTreeSet};

use timeline::Path;
use units::{Epoch, GroupId, Lsn, Position, SegmentId, SegmentKind, VolumeId};
use wire_format::message::{Member, Request, Response};

use crate::descriptor::{
    DescriptorError, GroupDescriptor, MemberDescriptor, TimelineDescriptor, Unmade, VolumeDescriptor,
};
use crate::fleet::Identities;

/// Full copies of each group that a fork begins with, at least: a zone may be away, and no page lies on one disk alone.
pub const FILLED_COPIES_MIN: usize = 2;

/// The steps, in their order. A fork that is filled from elsewhere leaves out the two in the middle.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// The nodes make the segments, unborn.
    Create,
    /// The source's copies tell how much they have below the cut.
    Reach,
    /// Those that have everything share their layers.
    Share,
    /// The segments that were filled begin; the others hear of their peers, and copy them.
    Begin,
}

/// What a node is asked.
#[derive(Clone, PartialEq, Debug)]
pub struct Question {
    /// Whose node.
    pub member: Member,
    /// What.
    pub request: Request,
}

/// Why there is no fork.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ForkError {
    /// The cut is on no timeline of the source's history.
    #[error("{0} is not in the volume's history")]
    Elsewhere(Position),
    /// The timelines make no path.
    #[error(transparent)]
    Descriptor(#[from] DescriptorError),
    /// Versions that it needs are gone.
    #[error("the volume as of {cut} is no longer retained: the GC horizon is at {floor}")]
    Folded {
        /// The cut.
        cut: Lsn,
        /// Where they begin.
        floor: Lsn,
    },
    /// New groups cannot be placed.
    #[error("a zone has fewer than two storage nodes that have free space and are not drained")]
    NoRoom,
    /// Too many nodes are away, damaged or behind.
    #[error("too few segments of protection group {group} are available; missing: {}", missing.join(", "))]
    TooFew {
        /// The first group that lacks some.
        group: GroupId,
        /// Their nodes.
        missing: Vec<String>,
    },
}

/// How far a copy of the new volume is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Stage {
    Planned,
    Unborn,
    Filled { floor: Lsn },
    Begun,
    Copying,
}

/// The volume whose layers a fork shares.
#[derive(Debug)]
struct Source {
    descriptor: VolumeDescriptor,
    path: Path,
    /// What its copies have told: up to where each is complete, and its last batch at or below the cut.
    reaches: BTreeMap<SegmentId, (Lsn, Lsn)>,
}

/// One attempt to make a fork.
#[derive(Debug)]
pub struct Fork {
    descriptor: VolumeDescriptor,
    path: Path,
    /// The segments count as filled once they have everything up to here.
    cut: Lsn,
    source: Option<Source>,
    stages: BTreeMap<SegmentId, Stage>,
    /// The lowest floor above the cut that a copy has told.
    folded: Option<Lsn>,
}

impl Fork {
    /// Plans `volume`, whose first own timeline is that of `epoch` and leaves the history of `like` at `cut`: the end of a flush
    /// and of a record. It has the groups of `like`, with new segments of the same kinds on the same nodes.
    pub fn plan(
        like: &VolumeDescriptor,
        cut: Position,
        (volume, epoch): (VolumeId, Epoch),
        identities: &mut Identities,
    ) -> Result<Fork, ForkError> {
        let history = like.path()?;
        if !history.sees(cut) {
            return Err(ForkError::Elsewhere(cut));
        }
        let is_inherited = |timeline: &&TimelineDescriptor| {
            timeline.epoch <= cut.epoch && history.visible_end(timeline.epoch).is_some()
        };
        let mut renewed = |member: &MemberDescriptor| MemberDescriptor {
            segment: identities.draw(),
            ..member.clone()
        };
        let groups = like.groups.iter().map(|group| GroupDescriptor {
            group: group.group,
            membership_version: 1,
            members: group.members.iter().map(&mut renewed).collect(),
            joining: None,
        });
        let inherited = VolumeDescriptor {
            volume,
            timelines: like.timelines.iter().filter(is_inherited).copied().collect(),
            groups: groups.collect(),
            unmade: Vec::new(),
            is_unverified: false,
            ..like.clone()
        };
        let descriptor = inherited.opened_by(epoch, cut.lsn);
        let stages = descriptor.listed().map(|copy| (copy.segment, Stage::Planned)).collect();
        Fork::resume(descriptor, stages)
    }

    /// The fork with this plan, whose segments have reached these stages.
    pub(crate) fn resume(descriptor: VolumeDescriptor, stages: BTreeMap<SegmentId, Stage>) -> Result<Fork, ForkError> {
        let path = descriptor.path()?;
        Ok(Fork {
            cut: path.start().lsn,
            path,
            stages,
            descriptor,
            source: None,
            folded: None,
        })
    }

    /// Adds the timeline of `epoch` at `end`. The caller has to supply the versions between the cut and `end`.
    pub(crate) fn extended(self, epoch: Epoch, end: Lsn) -> Result<Fork, ForkError> {
        let descriptor = self.descriptor.opened_by(epoch, end);
        Ok(Fork {
            path: descriptor.path()?,
            descriptor,
            ..self
        })
    }

    /// Plans a fork that shares the layers of `source`. Its copies lie where those of `placed` do, which has all of the source's
    /// groups: a volume that was left is not repaired, and may name nodes that are no more.
    pub fn of(
        source: &VolumeDescriptor,
        placed: &VolumeDescriptor,
        cut: Position,
        new: (VolumeId, Epoch),
        identities: &mut Identities,
    ) -> Result<Fork, ForkError> {
        let like = VolumeDescriptor {
            timelines: source.timelines.clone(),
            ..placed.clone()
        };
        let source = Source {
            path: source.path()?,
            descriptor: source.clone(),
            reaches: BTreeMap::new(),
        };
        Ok(Fork {
            source: Some(source),
            ..Fork::plan(&like, cut, new, identities)?
        })
    }

    /// The volume as it is planned. The metadata store has it before the first question, so that no segment is unknown.
    pub fn planned(&self) -> &VolumeDescriptor {
        &self.descriptor
    }

    pub(crate) fn stage(&self, segment: SegmentId) -> Stage {
        self.stages[&segment]
    }

    /// What is still to be asked in a step.
    pub fn questions(&self, step: Step) -> Vec<Question> {
        let groups = self.descriptor.groups.iter();
        if step == Step::Reach {
            return groups.flat_map(|group| self.reach_questions(group)).collect();
        }
        let copies = groups.flat_map(|group| group.members.iter().map(move |copy| (group, copy)));
        let question = |(group, copy): (&GroupDescriptor, &MemberDescriptor)| {
            let request = self.request(step, group, copy)?;
            let member = copy.member();
            Some(Question { member, request })
        };
        copies.filter_map(question).collect()
    }

    fn request(&self, step: Step, group: &GroupDescriptor, copy: &MemberDescriptor) -> Option<Request> {
        let (segment, epoch, path) = (copy.segment, self.path.epoch(), self.path.clone());
        let members = || group.members.iter().map(MemberDescriptor::member).collect();
        Some(match (step, self.stages[&segment]) {
            (Step::Create, Stage::Planned) => Request::CreateSegment {
                volume: self.descriptor.volume,
                engine: self.descriptor.engine.clone(),
                group: GroupId::from_raw(group.group),
                segment,
                kind: copy.kind,
                epoch,
                path,
                members: vec![copy.member()],
                copy_from: vec![copy.member()],
            },
            (Step::Share, Stage::Unborn) => {
                let source = self.source.as_ref()?;
                let needed = source.needed(group)?;
                Request::ShareLayers {
                    segment: source.giver(group, copy, needed)?,
                    heir: segment,
                    path: source.path.clone(),
                    needed,
                }
            }
            (Step::Begin, Stage::Filled { floor }) => Request::BeginSegment {
                segment,
                epoch,
                members: members(),
                floor,
            },
            (Step::Begin, Stage::Unborn) => Request::Install {
                segment,
                epoch,
                path,
                members: members(),
            },
            _ => return None,
        })
    }

    /// To those that have not answered, and again to full copies that were behind.
    fn reach_questions(&self, group: &GroupDescriptor) -> Vec<Question> {
        let Some((source, copies)) = self
            .source
            .as_ref()
            .and_then(|source| Some((source, source.group(group)?)))
        else {
            return Vec::new();
        };
        let needed = source.needed(group);
        let is_open = |copy: &MemberDescriptor| match source.reaches.get(&copy.segment) {
            Some((complete, _)) => copy.kind == SegmentKind::Full && Some(*complete) < needed,
            None => true,
        };
        let question = |copy: MemberDescriptor| Question {
            request: Request::TellReach {
                segment: copy.segment,
                path: source.path.clone(),
                cut: self.cut,
            },
            member: copy.member(),
        };
        copies.all_members().into_iter().filter(is_open).map(question).collect()
    }

    /// A node has answered. A refusal changes nothing: the question stays open.
    pub fn answered(&mut self, request: &Request, response: &Response) {
        match (request, response) {
            (
                Request::CreateSegment {
                    segment, group, kind, ..
                },
                Response::SegmentCreated,
            ) => {
                let source = self.source.as_ref();
                let is_empty =
                    *kind == SegmentKind::Tail || source.is_some_and(|of| of.descriptor.group(*group).is_none());
                let next = match is_empty {
                    true => Stage::Filled { floor: Lsn::ZERO },
                    false => Stage::Unborn,
                };
                self.advance(*segment, |stage| (stage == Stage::Planned).then_some(next));
            }
            (Request::TellReach { segment, .. }, Response::Reach { complete, last }) => {
                if let Some(source) = &mut self.source {
                    source.reaches.insert(*segment, (*complete, *last));
                }
            }
            (Request::ShareLayers { heir, .. }, Response::LayersShared { floor }) => self.filled(*heir, *floor),
            (Request::BeginSegment { segment, .. }, Response::SegmentCreated) => {
                self.advance(*segment, |_| Some(Stage::Begun));
            }
            (Request::Install { segment, .. }, Response::Installed { .. }) => {
                self.advance(*segment, |_| Some(Stage::Copying));
            }
            _ => {}
        }
        self.check();
    }

    /// The full copies that wait to be filled, each with its group.
    pub fn unborn(&self) -> Vec<(GroupId, Member)> {
        let groups = self.descriptor.groups.iter();
        let copies = groups.flat_map(|group| group.members.iter().map(|copy| (GroupId::from_raw(group.group), copy)));
        let unborn = copies.filter(|(_, copy)| self.stages[&copy.segment] == Stage::Unborn);
        unborn.map(|(group, copy)| (group, copy.member())).collect()
    }

    /// An unborn copy has every version of its group up to the cut, durably, but for those that only reads below `floor` need.
    pub fn filled(&mut self, segment: SegmentId, floor: Lsn) {
        if self.cut < floor {
            self.folded = Some(self.folded.map_or(floor, |lowest| lowest.min(floor)));
            return;
        }
        self.advance(segment, |stage| {
            (stage == Stage::Unborn).then_some(Stage::Filled { floor })
        });
    }

    fn advance(&mut self, segment: SegmentId, next: impl FnOnce(Stage) -> Option<Stage>) {
        if let Some(stage) = self.stages.get_mut(&segment) {
            *stage = next(*stage).unwrap_or(*stage);
        }
    }

    /// Whether the next step may begin without the answers that are still missing. If not, why.
    pub fn is_enough(&self, step: Step) -> Result<(), ForkError> {
        for group in &self.descriptor.groups {
            let has_come = |copy: &&MemberDescriptor| match (step, self.stages[&copy.segment]) {
                (Step::Create, stage) => stage != Stage::Planned,
                (Step::Reach, Stage::Unborn) => self.request(Step::Share, group, copy).is_some(),
                (Step::Reach | Step::Share, stage) => matches!(stage, Stage::Filled { .. }),
                (Step::Begin, stage) => stage == Stage::Begun,
            };
            let (come, missing): (Vec<_>, Vec<_>) = group.members.iter().partition(has_come);
            if !can_begin_with(group, &come) {
                return Err(match self.folded {
                    Some(floor) => ForkError::Folded { cut: self.cut, floor },
                    None => ForkError::TooFew {
                        group: GroupId::from_raw(group.group),
                        missing: missing.iter().map(|copy| copy.node.clone()).collect(),
                    },
                });
            }
        }
        Ok(())
    }

    /// The new volume's descriptor, once enough copies have begun. It counts when the metadata store has it.
    pub fn finish(self) -> Result<VolumeDescriptor, ForkError> {
        self.is_enough(Step::Begin)?;
        let unmade = self.stages.iter().filter(|(_, stage)| **stage == Stage::Planned);
        Ok(VolumeDescriptor {
            unmade: unmade.map(|(segment, _)| Unmade(*segment)).collect(),
            ..self.descriptor
        })
    }

    /// Panics if an invariant does not hold.
    fn check(&self) {
        if !cfg!(test) && !units::checks::are_thorough() {
            return;
        }
        let is_above = |stage: &Stage| matches!(stage, Stage::Filled { floor } if self.cut < *floor);
        assert!(!self.stages.values().any(is_above), "nothing is folded above the cut");
        assert_eq!(
            self.stages.len(),
            self.descriptor.listed().count(),
            "each copy has an identity of its own"
        );
    }
}

/// Whether these members are enough for a group of a fork.
pub(crate) fn can_begin_with(group: &GroupDescriptor, members: &[&MemberDescriptor]) -> bool {
    let full = members.iter().filter(|member| member.kind == SegmentKind::Full).count();
    let segments: BTreeSet<SegmentId> = members.iter().map(|member| member.segment).collect();
    FILLED_COPIES_MIN <= full && group.membership().writable(&segments)
}

impl Source {
    fn group(&self, of_fork: &GroupDescriptor) -> Option<&GroupDescriptor> {
        self.descriptor.group(GroupId::from_raw(of_fork.group))
    }

    /// Up to where a copy has to be complete, once a read quorum has told.
    fn needed(&self, group: &GroupDescriptor) -> Option<Lsn> {
        self.group(group)?
            .last_batch(|copy| Some(self.reaches.get(&copy.segment)?.1))
    }

    /// The full copy on the heir's node, if it has everything.
    fn giver(&self, group: &GroupDescriptor, heir: &MemberDescriptor, needed: Lsn) -> Option<SegmentId> {
        let is_complete = |copy: SegmentId| self.reaches.get(&copy).is_some_and(|(complete, _)| needed <= *complete);
        let mut copies = self.group(group)?.all_members().into_iter();
        let giver =
            copies.find(|copy| copy.node == heir.node && copy.kind == SegmentKind::Full && is_complete(copy.segment));
        giver.map(|copy| copy.segment)
    }
}

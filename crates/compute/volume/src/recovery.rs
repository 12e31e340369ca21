//! Volume recovery: from whatever the last writer epoch left to a new one (`docs/internals/protocol.md`).
//!
//! The epoch was taken before, so nobody else can change the descriptor. The steps: fence group 0 and hear what it holds;
//! follow the chain of flushes from the highest durable position to its end; bring a write quorum up to it; record the new
//! timeline; install it; read the engine's marks. Dying anywhere before the descriptor is changed leaves only a used-up epoch.

mod candidate;
mod check;
mod copying;
mod group;
mod installing;
mod replacing;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use timeline::Path;
use units::{Epoch, GroupId, Position, SegmentId};
use wire_format::Member;
use wire_format::message::{HeldFlush, Promised, Refusal, Request, Response};

use crate::descriptor::{DescriptorError, GroupDescriptor, VolumeDescriptor};
use crate::recovered::RecoveredVolume;
use candidate::Candidate;
use copying::{AskedCopy, Context};
use group::AskedGroup;

pub use replacing::BeingMade;

/// How long more than three answers are waited for: the more answer, the fewer copies have to be made.
const ALL_ANSWERS_PAUSE: Duration = Duration::from_millis(20);
/// How long a copy that refused something is left alone; others are asked meanwhile.
const REFUSAL_PAUSE: Duration = Duration::from_millis(50);
/// How long a copy may think about batches or marks before another one is asked: its reading threads may hang although it
/// promises and acknowledges.
const ANSWER_LIMIT: Duration = Duration::from_secs(1);

/// What the shell has to do.
#[derive(Clone, PartialEq, Debug)]
pub enum RecoveryEffect {
    /// Ask the copy's node; the answer comes back through [`VolumeRecovery::response`].
    Send {
        /// The copy.
        segment: SegmentId,
        /// What.
        request: Request,
    },
    /// Connections to these copies are needed, too: a flush in flight has a part in their group. For those that are connected
    /// already, tell [`VolumeRecovery::connected`] at once.
    Connect(GroupId, Vec<Member>),
    /// Have a node make this segment, in the place of a lost one. Repeating it is harmless.
    Create {
        /// The node.
        node: String,
        /// What to ask of it.
        request: Request,
    },
    /// Change the descriptor, if it is still what it was; the outcome comes back through [`VolumeRecovery::recorded`]. An unknown
    /// outcome is resolved by reading the descriptor again.
    CompareAndSwap(VolumeDescriptor),
    /// The volume is open.
    Recovered(Box<RecoveredVolume>),
}

/// Why the volume was not opened.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecoveryError {
    /// Another recovering writer took a later epoch. Only if it dies is there anything left to do.
    #[error("epoch {by} was taken meanwhile: another instance is recovering the volume")]
    Superseded {
        /// The later epoch.
        by: Epoch,
    },
    /// A copy knows a timeline that the descriptor does not.
    #[error(
        "a storage node knows the timeline of epoch {found}, but the metadata store ends with epoch {recorded}: the store \
         went back in time; put its newest file back (DIR/control/metadata.redb), or with several hosts run \
         `borealis metadata recover --force`"
    )]
    DescriptorOutdated {
        /// What the copy knows.
        found: Epoch,
        /// What the descriptor has.
        recorded: Epoch,
    },
    /// The descriptor is malformed.
    #[error(transparent)]
    Descriptor(#[from] DescriptorError),
    /// A flush names a group that the descriptor does not: a group is in the descriptor before it is first written.
    #[error(
        "flush {flush} has a part in group {group}, but the volume's descriptor has no such group: the store went back in time"
    )]
    Groups {
        /// The flush.
        flush: Position,
        /// The group.
        group: GroupId,
    },
    /// The descriptor changed although this recovering writer holds the epoch.
    #[error("the volume's descriptor was changed by another process")]
    Conflict,
}

#[derive(Debug)]
enum Phase {
    /// Waiting for promises.
    Promising,
    /// Bringing a write quorum up to the candidate.
    Copying,
    /// Waiting for the descriptor.
    Recording,
    /// Waiting for a complete copy that knows the path, and for the marks.
    Installing {
        path: Path,
        descriptor: Box<VolumeDescriptor>,
        /// Who was asked for the marks, and when.
        asked: Option<(SegmentId, Duration)>,
        /// A copy was asked that could not tell them.
        is_failed: bool,
    },
    Done,
}

/// One attempt to open the volume.
#[derive(Debug)]
pub struct VolumeRecovery {
    epoch: Epoch,
    descriptor: VolumeDescriptor,
    path: Path,
    /// The highest position known to be durable on the last opened timeline, and told by a copy that vouched. Copies are asked
    /// only for what they hold above it, so it stays although that copy may be found to be damaged meanwhile.
    known: Position,
    lead: AskedGroup,
    /// Groups that flushes in flight name.
    named: BTreeMap<GroupId, AskedGroup>,
    /// Groups that are looked at in any case.
    looked_at: BTreeSet<GroupId>,
    /// Groups whose copies are replaced, as they are to be.
    replaced: BTreeMap<GroupId, GroupDescriptor>,
    phase: Phase,
    candidate: Candidate,
    /// The time, as of the last tick or answer.
    now: Duration,
}

impl VolumeRecovery {
    /// Begins, with the epoch taken and the descriptor read after that.
    pub fn new(epoch: Epoch, descriptor: VolumeDescriptor) -> Result<VolumeRecovery, RecoveryError> {
        let path = descriptor.path()?;
        let lead = descriptor.group(GroupId::LEAD).map(AskedGroup::new);
        let lead = lead.ok_or_else(|| DescriptorError::Malformed("it has no group 0".to_owned()))?;
        Ok(VolumeRecovery {
            epoch,
            candidate: Candidate::start_of(&path),
            known: path.start(),
            lead,
            named: BTreeMap::new(),
            looked_at: BTreeSet::new(),
            replaced: BTreeMap::new(),
            phase: Phase::Promising,
            now: Duration::ZERO,
            descriptor,
            path,
        })
    }

    /// Group 0's copies, to connect to; of other groups, see [`RecoveryEffect::Connect`].
    pub fn members(&self) -> Vec<Member> {
        self.lead.members()
    }

    /// What it is doing, in words.
    pub fn activity(&self) -> &'static str {
        match self.phase {
            Phase::Promising => "waiting for a read quorum of storage nodes",
            Phase::Copying if !self.replaced.is_empty() => "making new segments to replace lost ones",
            Phase::Copying => "bringing a write quorum of storage nodes up to the end of the log",
            Phase::Recording => "recording the new timeline",
            Phase::Installing { .. } => "reading the state at the end of the log",
            Phase::Done => "open",
        }
    }

    /// Nodes that have not promised for some group.
    pub fn missing(&self) -> Vec<String> {
        let copies = self.groups().flat_map(|group| group.copies.values());
        let silent = copies.filter(|copy| copy.promised.is_none());
        let names: BTreeSet<String> = silent.map(|copy| copy.member.node.clone()).collect();
        names.into_iter().collect()
    }

    fn groups(&self) -> impl Iterator<Item = &AskedGroup> {
        std::iter::once(&self.lead).chain(self.named.values())
    }

    fn groups_mut(&mut self) -> impl Iterator<Item = &mut AskedGroup> {
        std::iter::once(&mut self.lead).chain(self.named.values_mut())
    }

    fn copy_mut(&mut self, segment: SegmentId) -> Option<&mut AskedCopy> {
        self.groups_mut().find_map(|group| group.copies.get_mut(&segment))
    }

    /// The group of a copy, and what it needs to know.
    fn group_of(&mut self, segment: SegmentId) -> Option<(&mut AskedGroup, Context<'_>)> {
        let context = Context {
            now: self.now,
            epoch: self.epoch,
            path: &self.path,
        };
        let mut groups = std::iter::once(&mut self.lead).chain(self.named.values_mut());
        let group = groups.find(|group| group.copies.contains_key(&segment))?;
        Some((group, context))
    }

    /// A node is connected.
    pub fn connected(&mut self, segment: SegmentId, effects: &mut Vec<RecoveryEffect>) {
        if let Some(copy) = self.copy_mut(segment) {
            copy.begin(true);
            self.greet(segment, effects);
        }
        self.check();
    }

    /// Asks for the promise, or once the descriptor is changed tells the path.
    fn greet(&self, segment: SegmentId, effects: &mut Vec<RecoveryEffect>) {
        let request = match &self.phase {
            // Other groups hear of it when they are first used.
            Phase::Installing { .. } if !self.lead.copies.contains_key(&segment) => return,
            Phase::Installing { path, .. } => Request::Install {
                segment,
                epoch: self.epoch,
                path: path.clone(),
                members: self.lead.members(),
            },
            _ => Request::Promise {
                segment,
                epoch: self.epoch,
                path: self.path.clone(),
                above: self.known,
            },
        };
        effects.push(RecoveryEffect::Send { segment, request });
    }

    /// The connection is gone. What the copy promised stays promised.
    pub fn disconnected(&mut self, segment: SegmentId, effects: &mut Vec<RecoveryEffect>) {
        if let Some(copy) = self.copy_mut(segment) {
            copy.begin(false);
        }
        for group in self.groups_mut() {
            group
                .fetching
                .retain(|source, fetch| *source != segment && fetch.target != segment);
        }
        self.ask_no_longer(segment);
        self.copy_on(effects);
        self.ask_marks(effects);
        self.check();
    }

    /// If `segment` was asked for the marks, it will not tell them.
    fn ask_no_longer(&mut self, segment: SegmentId) {
        if let Phase::Installing { asked, is_failed, .. } = &mut self.phase {
            *is_failed |= asked.take_if(|(of, _)| *of == segment).is_some();
        }
    }

    /// Time passes.
    pub fn tick(&mut self, now: Duration, effects: &mut Vec<RecoveryEffect>) -> Result<(), RecoveryError> {
        self.now = now;
        self.ask_again(effects);
        self.make_again(effects);
        match &self.phase {
            Phase::Promising => self.decide_candidate(effects)?,
            Phase::Copying => self.groups_mut().for_each(|group| group.give_up_fetches(now)),
            Phase::Installing { .. } => self.give_up_marks(),
            Phase::Recording | Phase::Done => {}
        }
        self.copy_on(effects);
        self.ask_marks(effects);
        self.check();
        Ok(())
    }

    /// Once enough have promised, of group 0 and of every group that a flush in flight names: where the last writer epoch ended.
    fn decide_candidate(&mut self, effects: &mut Vec<RecoveryEffect>) -> Result<(), RecoveryError> {
        let now = self.now;
        if !self.lead.is_fenced(now) {
            return Ok(());
        }
        let in_flight = Candidate::find(&self.path, self.known, self.lead.promises(), |_| true);
        let mut all_fenced = true;
        for flush in &in_flight.chain {
            for id in flush.groups.iter().filter(|id| **id != GroupId::LEAD) {
                all_fenced &= match self.named.get_mut(id) {
                    Some(group) => group.is_fenced(now),
                    None => {
                        let descriptor = self.descriptor.group(*id).ok_or(RecoveryError::Groups {
                            flush: flush.end,
                            group: *id,
                        })?;
                        let group = AskedGroup::new(descriptor);
                        effects.push(RecoveryEffect::Connect(*id, group.members()));
                        self.named.insert(*id, group);
                        false
                    }
                };
            }
        }
        for id in &self.looked_at {
            all_fenced &= self.named.get_mut(id).is_none_or(|group| group.is_fenced(now));
        }
        if !all_fenced {
            return Ok(());
        }
        let (named, path) = (&self.named, &self.path);
        let whole = |flush: &HeldFlush| {
            let mut others = flush.groups.iter().filter(|id| **id != GroupId::LEAD);
            others.all(|id| named.get(id).is_some_and(|group| group.has_part(flush.end, path)))
        };
        self.candidate = Candidate::find(path, self.known, self.lead.promises(), whole);
        self.lead.known = self.candidate.branch;
        self.lead.parts = self.candidate.chain.iter().map(|flush| flush.end).collect();
        for (id, group) in &mut self.named {
            group.parts = self.candidate.parts_of(*id);
        }
        self.phase = Phase::Copying;
        Ok(())
    }

    /// A write quorum of every group concerned has everything: then the descriptor. Until then each copy that is behind is brought
    /// further; and after that if nobody can tell the marks, as when the one full copy of the quorum turns out to be damaged.
    fn copy_on(&mut self, effects: &mut Vec<RecoveryEffect>) {
        let (now, epoch, path) = (self.now, self.epoch, self.path.clone());
        let context = Context {
            now,
            epoch,
            path: &path,
        };
        match &self.phase {
            Phase::Copying if self.groups().all(AskedGroup::is_copied) => {
                self.give_up_unfinished();
                self.phase = Phase::Recording;
                effects.push(RecoveryEffect::CompareAndSwap(self.next_descriptor()));
            }
            Phase::Copying => {
                let lacking = self.groups_mut().filter(|group| !group.is_copied());
                lacking.for_each(|group| group.bring_up(context, effects));
            }
            Phase::Installing { is_failed: true, .. } if !self.lead.copies.values().any(AskedCopy::tells_marks) => {
                self.lead.bring_up(context, effects);
            }
            _ => {}
        }
    }

    /// Copies that refused to promise or to take the path are asked once more.
    fn ask_again(&mut self, effects: &mut Vec<RecoveryEffect>) {
        let (now, installing) = (self.now, matches!(self.phase, Phase::Installing { .. }));
        let mut rested = Vec::new();
        for copy in self.groups_mut().flat_map(|group| group.copies.values_mut()) {
            if copy.again_at.is_some_and(|at| at <= now) {
                copy.again_at = None;
                if copy.connected && (installing || copy.promised.is_none() || copy.is_unborn()) {
                    rested.push(copy.member.segment);
                }
            }
        }
        for segment in rested {
            self.greet(segment, effects);
        }
    }

    /// A copy answered.
    pub fn response(
        &mut self,
        now: Duration,
        segment: SegmentId,
        response: Response,
        effects: &mut Vec<RecoveryEffect>,
    ) -> Result<(), RecoveryError> {
        self.now = now;
        match response {
            Response::Refused(Refusal::StaleEpoch { promised, .. }) if self.epoch < promised => {
                return Err(RecoveryError::Superseded { by: promised });
            }
            Response::Promised(promised) => self.promised(segment, promised)?,
            Response::Batches(batches) => {
                if let Some((group, context)) = self.group_of(segment) {
                    group.fetched(segment, batches, context, effects);
                }
            }
            // Nothing of this writer epoch is sent yet: it is another one of the same epoch that got there first.
            Response::Appended { complete, .. } if self.path.epoch() < complete.epoch => {
                return Err(self.outdated(complete.epoch));
            }
            Response::Appended { complete, .. } => {
                if let Some((group, context)) = self.group_of(segment) {
                    group.appended(segment, complete, context, effects);
                }
                if matches!(self.phase, Phase::Installing { .. }) && self.candidate.branch.lsn <= complete.lsn {
                    // It was told the path while it was behind.
                    self.greet(segment, effects);
                }
            }
            Response::Installed { complete, .. } => self.installed(segment, complete),
            Response::FlushHeader { end, marks, .. } => self.read_marks(end, marks, effects),
            // Whatever it refuses, another copy may not; later it may not either.
            Response::Refused(refusal) => {
                let group = self.group_of(segment);
                let fetch = group.and_then(|(group, _)| group.fetching.remove(&segment));
                // A copy that lacks log that is in no journal any more takes it from layers, by itself: it tells when it has.
                if let Some(fetch) = fetch.filter(|_| matches!(refusal, Refusal::LogCollected { .. })) {
                    self.greet(fetch.target, effects);
                }
                if let Some(copy) = self.copy_mut(segment) {
                    copy.rest(now);
                }
                self.ask_no_longer(segment);
            }
            _ => {}
        }
        let outcome = self.tick(now, effects);
        self.check();
        outcome
    }

    fn promised(&mut self, segment: SegmentId, promised: Promised) -> Result<(), RecoveryError> {
        let known = promised.path.epoch();
        // A late answer of a copy that this recovery told its path meanwhile. Before that nobody can know it: a store that went
        // back in time may have handed out an epoch that reigned already.
        let told = match &self.phase {
            Phase::Installing { path, .. } => *path == promised.path,
            Phase::Done => true,
            _ => false,
        };
        // What a damaged copy claims to know counts for nothing: if the store did go back, three that vouch include one that
        // knows the same.
        if promised.vouches && self.path.epoch() < known && !told {
            return Err(self.outdated(known));
        }
        let (sees, now) = (self.path.sees(promised.complete), self.now);
        if let Some(copy) = self.copy_mut(segment) {
            copy.complete = if sees { promised.complete } else { Position::ZERO };
            copy.promised = Some(promised);
            if copy.is_unborn() {
                // It is asked again how far it is.
                copy.rest(now);
            }
        }
        self.known = Candidate::known(&self.path, self.known, self.lead.promises());
        Ok(())
    }

    fn outdated(&self, found: Epoch) -> RecoveryError {
        RecoveryError::DescriptorOutdated {
            found,
            recorded: self.path.epoch(),
        }
    }
}

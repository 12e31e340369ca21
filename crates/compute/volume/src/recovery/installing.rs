//! Step 6: the new timeline is recorded; group 0 hears of it, and tells the engine's marks.

use bytes::Bytes;
use timeline::Branch;
use units::{GroupId, Position, SegmentId};
use wire_format::message::Request;

use super::{ANSWER_LIMIT, Phase, RecoveredVolume, RecoveryEffect, RecoveryError, VolumeRecovery};
use crate::GroupMembers;
use crate::descriptor::{DescriptorError, GroupDescriptor, MemberDescriptor, VolumeDescriptor};

impl VolumeRecovery {
    /// The outcome of the compare-and-swap, once it is known.
    pub fn recorded(&mut self, swapped: bool, effects: &mut Vec<RecoveryEffect>) -> Result<(), RecoveryError> {
        if !matches!(self.phase, Phase::Recording) {
            return Ok(());
        }
        if !swapped {
            return Err(RecoveryError::Conflict);
        }
        let descriptor = Box::new(self.next_descriptor());
        let branch = Branch {
            epoch: self.epoch,
            parent: Position::new(self.path.epoch(), self.candidate.branch.lsn),
        };
        let path = self.path.extended(branch).map_err(DescriptorError::from)?;
        self.phase = Phase::Installing {
            path,
            descriptor,
            asked: None,
            is_failed: false,
        };
        let connected = self.lead.copies.values().filter(|copy| copy.connected);
        let connected: Vec<SegmentId> = connected.map(|copy| copy.member.segment).collect();
        for segment in connected {
            self.greet(segment, effects);
        }
        self.check();
        Ok(())
    }

    pub(super) fn installed(&mut self, segment: SegmentId, complete: Position) {
        let branch = self.candidate.branch.lsn;
        let (Phase::Installing { path, .. }, Some(copy)) = (&self.phase, self.lead.copies.get_mut(&segment)) else {
            return;
        };
        copy.installed = path.sees(complete) && branch <= complete.lsn;
    }

    /// A copy that does not tell the marks for too long is asked again only after the others.
    pub(super) fn give_up_marks(&mut self) {
        let Phase::Installing { asked, .. } = &mut self.phase else {
            return;
        };
        let late = asked.take_if(|(_, asked_at)| *asked_at + ANSWER_LIMIT <= self.now);
        if let Some(copy) = late.and_then(|(segment, _)| self.lead.copies.get_mut(&segment)) {
            copy.unanswered = copy.unanswered.saturating_add(1);
        }
    }

    /// Asks a complete copy that knows the path for the marks.
    pub(super) fn ask_marks(&mut self, effects: &mut Vec<RecoveryEffect>) {
        let Phase::Installing { asked, .. } = &mut self.phase else {
            return;
        };
        let ready = self.lead.copies.values().filter(|copy| copy.tells_marks());
        let next = ready.min_by_key(|copy| copy.unanswered);
        if let (None, Some(copy)) = (&asked, next) {
            let segment = copy.member.segment;
            *asked = Some((segment, self.now));
            effects.push(RecoveryEffect::Send {
                segment,
                request: Request::ReadFlushHeader {
                    segment,
                    epoch: self.epoch,
                    at: self.candidate.branch.lsn,
                },
            });
        }
    }

    pub(super) fn read_marks(&mut self, end: Position, marks: Bytes, effects: &mut Vec<RecoveryEffect>) {
        if !matches!(self.phase, Phase::Installing { .. }) {
            return;
        }
        if let Phase::Installing { path, descriptor, .. } = std::mem::replace(&mut self.phase, Phase::Done) {
            effects.push(RecoveryEffect::Recovered(Box::new(RecoveredVolume {
                members: self.lead.members(),
                membership: self.lead.membership.clone(),
                others: self.others(&descriptor),
                descriptor: *descriptor,
                path,
                branch: self.candidate.branch.lsn,
                last: end,
                marks,
            })));
        }
    }

    /// The groups other than group 0, and where those end of which the chain has a part.
    fn others(&self, descriptor: &VolumeDescriptor) -> Vec<GroupMembers> {
        let others = descriptor
            .groups
            .iter()
            .filter(|group| group.group != GroupId::LEAD.raw());
        let group = |descriptor: &GroupDescriptor| {
            let group = GroupId::from_raw(descriptor.group);
            GroupMembers {
                group,
                membership: descriptor.membership(),
                members: descriptor.all_members().iter().map(MemberDescriptor::member).collect(),
                last: self.candidate.parts_of(group).last().copied(),
            }
        };
        others.map(group).collect()
    }
}

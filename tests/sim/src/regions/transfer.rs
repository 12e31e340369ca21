//! Copies page versions from the primary's segments into a planned fork, one small part at a time.

use global_state::History;
use timeline::Branch;
use units::{Lsn, SegmentKind};
use volume::VolumeDescriptor;
use volume::transfer::{Cursor, Progress};
use wire_format::message::{Request, Response, VersionCursor, Versions};

use super::storage::Storage;
use crate::names::node_named;
use crate::random::Random;

/// What the metadata store keeps, so that a later epoch can continue.
#[derive(Clone)]
pub(super) struct Checkpoint {
    pub(super) plan: VolumeDescriptor,
    pub(super) history: History,
    pub(super) progress: Progress,
}

/// What a group's segments have received since the checkpoint.
pub(super) struct Pass {
    group: u32,
    from: Cursor,
    filled: VersionCursor,
    floor: Lsn,
}

pub(super) enum Download {
    Part(Box<Versions>),
    /// The group has no versions in the span.
    Nothing,
    /// The source's GC horizon has passed the transfer's end.
    Overtaken,
}

impl Checkpoint {
    /// The timeline that labels the copied versions, and their end.
    pub(super) fn span(&self) -> (Branch, Lsn) {
        let path = self.plan.path().expect("a fork has a path");
        (path.branches()[path.branches().len() - 2], path.start().lsn)
    }

    /// Returns `None` when all groups are complete.
    pub(super) fn begin_pass(&mut self) -> Option<Pass> {
        let group = *self.progress.remaining(&self.plan).first()?;
        let from = self.progress.begin_pass(group);
        Some(Pass {
            group,
            from,
            filled: VersionCursor::default(),
            floor: Lsn::ZERO,
        })
    }

    /// Asks any full segment for the next part. Returns `None` if that cannot supply it now.
    pub(super) fn download(
        &self,
        pass: &Pass,
        source: &VolumeDescriptor,
        storage: &mut Storage,
        random: &mut Random,
    ) -> Option<Download> {
        let ((label, cut), group) = (self.span(), &source.groups[pass.group as usize]);
        let path = source.path().expect("a recorded volume has a path");
        let last = group.last_batch(|member| {
            let (node, segment) = (node_named(&member.node), member.segment);
            let reach = storage.call(
                node,
                &Request::TellReach {
                    segment,
                    path: path.clone(),
                    cut,
                },
            )?;
            match (reach, storage.call(node, &Request::TellStanding { segment })?) {
                (Response::Reach { last, .. }, Response::Standing(standing))
                    if standing.path.epoch() <= path.epoch() =>
                {
                    Some(last)
                }
                _ => None,
            }
        })?;
        if last <= label.parent.lsn {
            return Some(Download::Nothing);
        }
        let full = Vec::from_iter(group.members.iter().filter(|member| member.kind == SegmentKind::Full));
        let member = full[random.below(full.len() as u64) as usize];
        let request = Request::ExportHistory {
            segment: member.segment,
            after: path.position_of(label.parent.lsn),
            through: path.position_of(last),
            from: pass.from.along(&path),
            bytes_max: 100 + random.below(1000) as u32,
            label,
        };
        match storage.call(node_named(&member.node), &request)? {
            Response::Versions(part) if cut < part.floor.lsn => Some(Download::Overtaken),
            Response::Versions(part) if last <= part.through.lsn => Some(Download::Part(part.into())),
            _ => None,
        }
    }

    pub(super) fn skip(&mut self, pass: &Pass) {
        self.progress.end_pass(pass.group, None, 0, Lsn::ZERO);
    }

    /// Fills the group's segments with a part. Returns the pass, unless it has ended or has to be repeated.
    pub(super) fn fill(
        &mut self,
        pass: Pass,
        mut part: Box<Versions>,
        storage: &mut Storage,
        random: &mut Random,
    ) -> Option<Pass> {
        let (group, cursor) = (
            &self.plan.groups[pass.group as usize],
            part.next.as_ref().map(Cursor::of),
        );
        part.next.take_if(|_| random.chance(300));
        let mut failed = Vec::new();
        for member in self.progress.recipients(group) {
            let request = Request::FillSegment {
                segment: member.segment,
                from: pass.filled.clone(),
                versions: part.clone(),
            };
            if storage.call(node_named(&member.node), &request) != Some(Response::SegmentFilled) {
                failed.push(member.segment);
            }
        }
        if !failed.is_empty() && !self.progress.leave_out(group, &failed) {
            return None;
        }
        let is_in_span = self.span().0.parent.lsn < part.floor.lsn;
        let floor = if is_in_span {
            pass.floor.max(part.floor.lsn)
        } else {
            pass.floor
        };
        let Some(filled) = part.next else {
            self.progress.end_pass(pass.group, cursor, 0, floor);
            return None;
        };
        Some(Pass {
            from: Cursor::of(&filled),
            filled,
            floor,
            ..pass
        })
    }
}

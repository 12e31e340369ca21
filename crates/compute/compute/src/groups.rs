//! What readers of pages know of the volume's groups, and what they want of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use tokio::sync::Notify;
use units::{GroupId, Lsn, Position, SegmentId};

use crate::system::locked;

/// Shared by the shipper's shell or a reader's subscription, which tells, and the page source, which asks.
#[derive(Default, Debug)]
pub(crate) struct Groups {
    known: Mutex<Known>,
    /// Tells that groups are wanted.
    pub(crate) wanting: Notify,
}

#[derive(Default, Debug)]
struct Known {
    /// The last durable batch of each group beside group 0 that is awake.
    durable: BTreeMap<GroupId, Lsn>,
    /// The groups that a reader has woken without a writer, with the end of the timeline of each segment that knows only an
    /// earlier one.
    without_writer: BTreeMap<GroupId, BTreeMap<SegmentId, Position>>,
    /// Groups that sleep, and are to be read.
    wanted: BTreeSet<GroupId>,
}

impl Groups {
    /// A copy that has all batches of the group up to here has everything durable of it.
    pub(crate) fn advanced(&self, group: GroupId, durable: Lsn) {
        locked(&self.known).durable.insert(group, durable);
    }

    /// What a copy of the group must be complete up to so that it has everything up to `needed`, which is durable: a group
    /// that was written long ago has all of it with its last batch (protocol.md, hole 20). `None` while the group sleeps: it
    /// is woken.
    pub(crate) fn needed(&self, group: GroupId, needed: Lsn) -> Option<Lsn> {
        if group == GroupId::LEAD {
            return Some(needed);
        }
        let durable = locked(&self.known).durable.get(&group).copied();
        if durable.is_none() {
            self.want(group);
        }
        durable.map(|durable| needed.min(durable))
    }

    /// A read quorum has established the group's last batch, as far as the reader knows the log.
    pub(crate) fn wake_without_writer(&self, group: GroupId, last: Lsn, earlier: BTreeMap<SegmentId, Position>) {
        let mut known = locked(&self.known);
        known.durable.insert(group, last);
        known.without_writer.insert(group, earlier);
    }

    /// Forgets what was learned without a writer, because one is heard or a segment has another timeline now.
    pub(crate) fn forget_woken_without_writer(&self) {
        let mut known = locked(&self.known);
        for group in std::mem::take(&mut known.without_writer).keys() {
            known.durable.remove(group);
        }
    }

    /// The position at which a segment is asked. An earlier timeline serves as well, if it has everything up to `needed`.
    pub(crate) fn read_point_on(&self, group: GroupId, segment: SegmentId, wanted: Position, needed: Lsn) -> Position {
        match locked(&self.known)
            .without_writer
            .get(&group)
            .and_then(|earlier| earlier.get(&segment))
        {
            Some(end) if needed <= end.lsn => Position::new(end.epoch, wanted.lsn.min(end.lsn)),
            _ => wanted,
        }
    }

    /// Has a group woken.
    pub(crate) fn want(&self, group: GroupId) {
        locked(&self.known).wanted.insert(group);
        self.wanting.notify_one();
    }

    /// Visits the groups beside group 0 that are awake, each with its last durable batch.
    pub(crate) fn for_each_awake(&self, mut visit: impl FnMut(GroupId, Lsn)) {
        for (group, durable) in &locked(&self.known).durable {
            visit(*group, *durable);
        }
    }

    pub(crate) fn awake_count(&self) -> usize {
        locked(&self.known).durable.len()
    }

    /// A new reign has begun: it has to wake each group before that gives pages in its epoch.
    pub(crate) fn fall_asleep(&self) {
        locked(&self.known).durable.clear();
    }

    /// The groups that are to be woken.
    pub(crate) fn take_wanted(&self) -> BTreeSet<GroupId> {
        std::mem::take(&mut locked(&self.known).wanted)
    }
}

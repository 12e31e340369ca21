//! What readers of pages know of the volume's groups, and what they want of them.

use std::cell::{Ref, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use tokio::sync::Notify;
use units::{GroupId, Lsn, Position, SegmentId};

/// Shared by the shipper's shell or a reader's subscription, which tells, and the page source, which asks.
#[derive(Default, Debug)]
pub(crate) struct Groups {
    /// The last durable batch of each group beside group 0 that is awake.
    durable: RefCell<BTreeMap<GroupId, Lsn>>,
    /// The groups that a reader has woken without a writer, with the end of the timeline of each segment that knows only an
    /// earlier one.
    without_writer: RefCell<BTreeMap<GroupId, BTreeMap<SegmentId, Position>>>,
    /// Groups that sleep, and are to be read.
    wanted: RefCell<BTreeSet<GroupId>>,
    /// Tells that there are some.
    pub(crate) wanting: Notify,
}

impl Groups {
    /// A copy that has all batches of the group up to here has everything durable of it.
    pub(crate) fn advanced(&self, group: GroupId, durable: Lsn) {
        self.durable.borrow_mut().insert(group, durable);
    }

    /// What a copy of the group must be complete up to so that it has everything up to `needed`, which is durable: a group
    /// that was written long ago has all of it with its last batch (protocol.md, hole 20). `None` while the group sleeps: it
    /// is woken.
    pub(crate) fn needed(&self, group: GroupId, needed: Lsn) -> Option<Lsn> {
        if group == GroupId::LEAD {
            return Some(needed);
        }
        let durable = self.durable.borrow().get(&group).copied();
        if durable.is_none() {
            self.want(group);
        }
        durable.map(|durable| needed.min(durable))
    }

    /// A read quorum has established the group's last batch, as far as the reader knows the log.
    pub(crate) fn wake_without_writer(&self, group: GroupId, last: Lsn, earlier: BTreeMap<SegmentId, Position>) {
        self.advanced(group, last);
        self.without_writer.borrow_mut().insert(group, earlier);
    }

    /// Forgets what was learned without a writer, because one is heard or a segment has another timeline now.
    pub(crate) fn forget_woken_without_writer(&self) {
        for group in self.without_writer.take().keys() {
            self.durable.borrow_mut().remove(group);
        }
    }

    /// The position at which a segment is asked. An earlier timeline serves as well, if it has everything up to `needed`.
    pub(crate) fn read_point_on(&self, group: GroupId, segment: SegmentId, wanted: Position, needed: Lsn) -> Position {
        match self
            .without_writer
            .borrow()
            .get(&group)
            .and_then(|earlier| earlier.get(&segment))
        {
            Some(end) if needed <= end.lsn => Position::new(end.epoch, wanted.lsn.min(end.lsn)),
            _ => wanted,
        }
    }

    /// Has a group woken.
    pub(crate) fn want(&self, group: GroupId) {
        self.wanted.borrow_mut().insert(group);
        self.wanting.notify_one();
    }

    /// The groups beside group 0 that are awake, each with its last durable batch.
    pub(crate) fn awake(&self) -> Ref<'_, BTreeMap<GroupId, Lsn>> {
        self.durable.borrow()
    }

    /// A new reign has begun: it has to wake each group before that gives pages in its epoch.
    pub(crate) fn fall_asleep(&self) {
        self.durable.borrow_mut().clear();
    }

    /// The groups that are to be woken.
    pub(crate) fn take_wanted(&self) -> BTreeSet<GroupId> {
        std::mem::take(&mut self.wanted.borrow_mut())
    }
}

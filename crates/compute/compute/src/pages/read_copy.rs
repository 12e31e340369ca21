//! A segment as a source of reads.

use std::cell::Cell;
use std::ops::Deref;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use node_link::{Distance, NodeLink};
use tokio::time::Instant;
use units::{GroupId, Lsn, SegmentId, SegmentKind};
use wire_format::Member;

use crate::scan_link::ScanLink;

/// How long a late segment is avoided at most. By then its link has noticed if the host is silent.
const AVOIDED_MAX: Duration = Duration::from_secs(4);
/// How long a segment counts as fetching from a backup after it has reported that.
const FETCHING_FOR: Duration = Duration::from_secs(10);

/// What all threads know of a copy.
pub struct CopyFacts {
    /// Its group.
    pub group: GroupId,
    /// Its segment.
    pub segment: SegmentId,
    /// What it keeps: a tail is never asked.
    pub kind: SegmentKind,
    /// The node's name.
    pub node: String,
    /// The address that the descriptor has for the node.
    pub(crate) address: String,
    /// The LSN up to which the copy is complete, as far as acknowledged.
    complete: AtomicU64,
}

impl CopyFacts {
    /// A member of a group, of which it is not known yet how complete it is.
    pub(crate) fn new(group: GroupId, member: &Member) -> Arc<CopyFacts> {
        Arc::new(CopyFacts {
            group,
            segment: member.segment,
            kind: member.kind,
            node: member.node.clone(),
            address: member.address.clone(),
            complete: AtomicU64::new(0),
        })
    }

    pub(crate) fn note_complete(&self, complete: Lsn) {
        self.complete.store(complete.raw(), Ordering::Relaxed);
    }

    /// Whether it may lack log up to `needed`.
    pub(crate) fn is_behind(&self, needed: Lsn) -> bool {
        self.complete.load(Ordering::Relaxed) < needed.raw()
    }
}

/// A copy that one thread reads pages from.
pub struct ReadCopy {
    pub(super) facts: Arc<CopyFacts>,
    /// The connection for reads, apart from the log's.
    pub link: NodeLink,
    /// The connection for scans.
    pub(crate) scan_link: Rc<ScanLink>,
    /// When a reply was last overdue.
    pub(crate) late_at: Cell<Option<Instant>>,
    /// When it last reported that a read waits for a backup.
    pub(crate) fetching_at: Cell<Option<Instant>>,
}

impl Deref for ReadCopy {
    type Target = CopyFacts;

    fn deref(&self) -> &CopyFacts {
        &self.facts
    }
}

impl ReadCopy {
    pub(crate) fn new(facts: Arc<CopyFacts>, link: NodeLink, scan_link: Rc<ScanLink>) -> Rc<ReadCopy> {
        Rc::new(ReadCopy {
            facts,
            link,
            scan_link,
            late_at: Cell::new(None),
            fetching_at: Cell::new(None),
        })
    }

    /// A reply is overdue. If the segment is on another host, that host may have failed without closing the connection.
    pub(crate) fn note_late(&self) {
        if self.link.distance() != Distance::SameHost {
            self.late_at.set(Some(Instant::now()));
        }
    }

    /// Whether it has recently had to fetch from a backup for a read.
    pub(crate) fn is_fetching(&self) -> bool {
        self.fetching_at.get().is_some_and(|at| at.elapsed() < FETCHING_FOR)
    }

    /// Whether it was late just now and its node still owes a reply.
    pub(crate) fn is_suspect(&self) -> bool {
        0 < self.link.in_flight() && self.late_at.get().is_some_and(|at| at.elapsed() < AVOIDED_MAX)
    }
}

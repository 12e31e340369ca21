//! What the threads of an instance share about reading pages: the read points, and the segments that have the pages.
//!
//! Invariant: a read takes its read point under the lock under which the lowest one is reported, so the GC horizon never passes it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use node_link::Caller;
use tokio::sync::watch;
use tokio::time::timeout;
use units::{Epoch, Lsn};

use super::read_copy::CopyFacts;
use crate::catalog::SharedCatalog;
use crate::config::Limits;
use crate::groups::Groups;
use crate::latency::Hedge;
use crate::replay::Replay;
use crate::system::locked;

/// How an instance reads pages.
pub(crate) struct ReadSettings {
    pub(crate) caller: Caller,
    /// How long a read may take.
    pub(crate) limit: Duration,
    pub(crate) hedge: Hedge,
    pub(crate) threads_max: usize,
}

impl ReadSettings {
    pub(crate) fn new(caller: &Caller, limits: &Limits) -> ReadSettings {
        ReadSettings {
            caller: caller.clone(),
            limit: Duration::from_millis(limits.page_read_ms_max),
            hedge: limits.hedge(),
            threads_max: limits.read_threads_max,
        }
    }
}

/// Pages are read at the durable position; on a reader, at the position that it has replayed.
pub struct ReadState {
    pub(crate) settings: ReadSettings,
    pub(super) replay: Option<Arc<Replay>>,
    /// Which group has which page.
    pub(crate) catalog: SharedCatalog,
    pub(super) groups: Arc<Groups>,
    /// The full segments.
    pub(super) copies: watch::Sender<Vec<Arc<CopyFacts>>>,
    durable: watch::Receiver<Lsn>,
    points: Mutex<Points>,
    pub(super) pages_read: AtomicU64,
}

struct Points {
    /// A reader's changes with each writer.
    epoch: Epoch,
    /// Set for a reader that goes on reading as of its start.
    held: Option<Lsn>,
    /// The read points of reads under way, each with their number.
    under_way: BTreeMap<Lsn, usize>,
}

impl ReadState {
    /// For reads on the timeline of `epoch`, up to `durable`.
    pub(crate) fn new(
        epoch: Epoch,
        (catalog, groups): (SharedCatalog, Arc<Groups>),
        durable: watch::Receiver<Lsn>,
        settings: ReadSettings,
    ) -> ReadState {
        ReadState {
            settings,
            replay: None,
            catalog,
            groups,
            copies: watch::Sender::default(),
            durable,
            points: Mutex::new(Points {
                epoch,
                held: None,
                under_way: BTreeMap::new(),
            }),
            pages_read: AtomicU64::new(0),
        }
    }

    /// A reader's, which has no epoch yet.
    pub(crate) fn of_reader(replay: Arc<Replay>, groups: Arc<Groups>, settings: ReadSettings) -> ReadState {
        let state = ReadState::new(
            Epoch::ZERO,
            (replay.catalog.clone(), groups),
            replay.positions(),
            settings,
        );
        ReadState {
            replay: Some(replay),
            ..state
        }
    }

    pub(crate) fn epoch(&self) -> Epoch {
        locked(&self.points).epoch
    }

    /// A reader follows another writer, which has to wake each group before that gives pages in its epoch.
    pub(crate) fn begin_epoch(&self, epoch: Epoch) {
        self.groups.fall_asleep();
        locked(&self.points).epoch = epoch;
    }

    /// All further reads are as of this position.
    pub(crate) fn hold_at(&self, position: Lsn) {
        locked(&self.points).held = Some(position);
    }

    /// The pages that all threads have read from storage nodes.
    pub(crate) fn pages_read(&self) -> u64 {
        self.pages_read.load(Ordering::Relaxed)
    }

    /// The lowest read point that is still in use: nothing at or above it may be collected.
    pub(crate) fn lowest_read_point(&self) -> Lsn {
        let points = locked(&self.points);
        let lowest = points.under_way.keys().next().copied();
        lowest.unwrap_or_else(|| self.current(&points))
    }

    /// Whether no read is under way.
    pub(crate) fn is_idle(&self) -> bool {
        locked(&self.points).under_way.is_empty()
    }

    /// The reads of all threads that wait for a storage node.
    pub(crate) fn under_way_count(&self) -> usize {
        locked(&self.points).under_way.values().sum()
    }

    /// Up to where the volume is durable, or a reader's read point.
    pub fn durable(&self) -> Lsn {
        self.current(&locked(&self.points))
    }

    fn current(&self, points: &Points) -> Lsn {
        points.held.unwrap_or_else(|| *self.durable.borrow())
    }

    /// Waits until the volume is durable up to `needed`. The error is how far it got in time.
    pub(crate) async fn reach(&self, needed: Lsn) -> Result<(), Lsn> {
        if let Some(replay) = &self.replay {
            // A reader's server asks for nothing that it has not replayed.
            replay.advance(needed);
        }
        if needed <= self.durable() {
            return Ok(());
        }
        let mut durable = self.durable.clone();
        let reached = timeout(self.settings.limit, durable.wait_for(|durable| needed <= *durable)).await;
        let is_reached = reached.map(|reached| reached.is_ok()).unwrap_or(false);
        if is_reached { Ok(()) } else { Err(self.durable()) }
    }

    /// Begins a read at the current read point.
    pub(super) fn begin_read(&self) -> UnderWay<'_> {
        let mut points = locked(&self.points);
        let read_point = self.current(&points);
        *points.under_way.entry(read_point).or_default() += 1;
        UnderWay {
            state: self,
            read_point,
        }
    }
}

/// A read under way, which holds its read point.
pub(super) struct UnderWay<'a> {
    state: &'a ReadState,
    pub(super) read_point: Lsn,
}

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        let under_way = &mut locked(&self.state.points).under_way;
        if let Some(count) = under_way.get_mut(&self.read_point) {
            *count -= 1;
            if *count == 0 {
                under_way.remove(&self.read_point);
            }
        }
    }
}

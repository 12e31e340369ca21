//! How far a reader's server has replayed the log, and the catalog as of there.
//!
//! Invariants:
//! - The position never goes back, and is never beyond what the server has replayed.
//! - The catalog has every change up to the position, and none beyond.

use std::collections::VecDeque;
use std::mem::replace;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use tokio::sync::{Notify, watch};
use units::Lsn;
use wire_format::CatalogEntry;

use crate::catalog::SharedCatalog;
use crate::system::{locked, now_us};

/// A server that is behind is asked how far, and has answered within this time if it can.
const ANSWER_US: u64 = 100_000;
/// A reader counts as used for so long after its last session, and after the last commit that waited for it.
const USED_FOR: Duration = Duration::from_secs(10);

/// What a reader's server tells, or the hindmost of several.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplayProgress {
    /// Its queries see the log up to here.
    pub replayed: Lsn,
    /// The oldest transaction whose rows it asks the writer to keep.
    pub feedback: Option<u64>,
}

/// See the module.
#[derive(Default)]
pub(crate) struct Replay {
    pub(crate) catalog: SharedCatalog,
    /// Zero until the reader has its starting point.
    position: watch::Sender<Lsn>,
    /// It is locked before the catalog, and while the position changes.
    state: Mutex<State>,
    /// Tells of what the writer has to hear before the next heartbeat.
    pub(crate) urgent: Notify,
}

#[derive(Default)]
struct State {
    /// What the log that the server was given changes beyond the position.
    coming: VecDeque<CatalogEntry>,
    /// The end of each stretch of that log, and when the writer wrote its beginning.
    written_at_us: VecDeque<(Lsn, u64)>,
    /// The highest floor that the writer or a storage node has named.
    floor: Lsn,
    /// When the server last told its progress: its position, its lag, and what it asked the writer to keep.
    told: Lsn,
    told_lag_us: u64,
    feedback: Option<u64>,
    used_at: Option<Instant>,
}

impl State {
    /// The age of the oldest log that the server had not replayed when it was last heard.
    fn behind_us(&self) -> u64 {
        let oldest = self.written_at_us.front();
        oldest.map_or(0, |(_, time)| now_us().unsigned_abs().saturating_sub(*time))
    }
}

impl Replay {
    pub(crate) fn position(&self) -> Lsn {
        *self.position.borrow()
    }

    pub(crate) fn positions(&self) -> watch::Receiver<Lsn> {
        self.position.subscribe()
    }

    /// The server is about to get the log up to `end`, which makes these changes.
    pub(crate) fn expect(&self, end: Lsn, written_at_us: u64, changes: Vec<CatalogEntry>) {
        let mut state = locked(&self.state);
        state.coming.extend(changes);
        state.written_at_us.push_back((end, written_at_us));
    }

    /// The server has replayed at least so far.
    pub(crate) fn advance(&self, replayed: Lsn) {
        let mut state = locked(&self.state);
        if replayed <= self.position() {
            return;
        }
        let due = state.coming.partition_point(|entry| entry.lsn <= replayed);
        if 0 < due {
            let mut catalog = self.catalog.write();
            state.coming.drain(..due).for_each(|entry| catalog.replay(&entry));
        }
        let over = state.written_at_us.partition_point(|(end, _)| *end <= replayed);
        state.written_at_us.drain(..over);
        self.position.send_replace(replayed);
    }

    /// A commit on the writer waits for the log up to `awaited`.
    pub(crate) fn note_progress(&self, progress: ReplayProgress, awaited: Lsn) {
        self.advance(progress.replayed);
        let mut state = locked(&self.state);
        state.told_lag_us = state.behind_us();
        let is_awaited = replace(&mut state.told, progress.replayed) < awaited;
        if is_awaited {
            state.used_at = Some(Instant::now());
        }
        if replace(&mut state.feedback, progress.feedback) != progress.feedback || is_awaited {
            self.urgent.notify_one();
        }
    }

    /// The oldest transaction whose rows the server asks the writer to keep.
    pub(crate) fn feedback(&self) -> Option<u64> {
        locked(&self.state).feedback
    }

    /// A session or a commit needs this reader to be up to date.
    pub(crate) fn note_use(&self) {
        if self.is_unused() {
            self.urgent.notify_one();
        }
        locked(&self.state).used_at = Some(Instant::now());
    }

    pub(crate) fn is_unused(&self) -> bool {
        locked(&self.state).used_at.is_none_or(|at| USED_FOR < at.elapsed())
    }

    /// The age of the oldest log that the server has not replayed.
    pub(crate) fn lag_us(&self) -> u64 {
        let state = locked(&self.state);
        let behind_us = state.behind_us();
        state.told_lag_us.clamp(behind_us.saturating_sub(ANSWER_US), behind_us)
    }

    pub(crate) fn hear_floor(&self, floor: Lsn) {
        let mut state = locked(&self.state);
        state.floor = state.floor.max(floor);
    }

    /// Whether versions that the server needs may be gone.
    pub(crate) fn is_below_floor(&self, read_point: Lsn) -> bool {
        read_point < locked(&self.state).floor
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use super::*;

    #[test]
    fn the_writer_hears_at_once_only_of_what_it_waits_for() {
        let replay = Replay::default();
        let is_urgent = |replayed, awaited, feedback| {
            let replayed = Lsn::from_raw(replayed);
            replay.note_progress(ReplayProgress { replayed, feedback }, Lsn::from_raw(awaited));
            pin!(replay.urgent.notified()).enable()
        };
        assert!(!is_urgent(100, 0, None) && replay.is_unused());
        // The status may have heard of it first.
        replay.advance(Lsn::from_raw(200));
        assert!(is_urgent(200, 200, None) && !replay.is_unused());
        assert!(!is_urgent(300, 200, None));
        assert!(is_urgent(300, 200, Some(7)));
    }
}

//! Decides whether one more commit fits into the loss window.
//!
//! The commits that may not be durable form two batches. New commits join the newer one, which becomes the older one when that is
//! durable. The age of the older batch is therefore never less than that of the oldest commit that can be lost.

use std::time::Duration;

use units::Lsn;

use crate::config::{FLUSH_INTERVAL, WINDOW_BYTES_MAX};

/// A commit that is about to be acknowledged.
#[derive(Clone, Copy, Debug)]
pub struct Commit {
    /// The present time, which never goes back from one commit to the next.
    pub at: Duration,
    /// The end of its WAL.
    pub end: Lsn,
}

/// The asynchronous commits of one server that may not be durable.
#[derive(Clone, Copy, Debug, Default)]
pub struct Window {
    older: Option<Batch>,
    newer: Option<Batch>,
    next_flush_at: Duration,
}

#[derive(Clone, Copy, Debug)]
struct Batch {
    began_at: Duration,
    end: Lsn,
}

impl Window {
    /// Whether a window of this `length` has room for the commit.
    pub fn has_room(&mut self, commit: Commit, durable: Lsn, length: Duration) -> bool {
        while self.older.is_some_and(|batch| batch.end <= durable) {
            self.older = self.newer.take();
        }
        self.check();
        let began_at = self.older.map_or(commit.at, |batch| batch.began_at);
        commit.at < began_at + length && commit.end <= durable.advanced_by(WINDOW_BYTES_MAX)
    }

    /// Adds a commit for which there is room. Returns whether its backend has to flush the WAL.
    pub fn add(&mut self, Commit { at, end }: Commit) -> bool {
        let place = if self.older.is_none() {
            &mut self.older
        } else {
            &mut self.newer
        };
        let batch = place.get_or_insert(Batch { began_at: at, end });
        batch.end = batch.end.max(end);
        let is_flush_due = self.next_flush_at <= at;
        if is_flush_due {
            self.next_flush_at = at + FLUSH_INTERVAL;
        }
        self.check();
        is_flush_due
    }

    fn check(&self) {
        if let Some(newer) = self.newer {
            assert!(self.older.is_some_and(|older| older.began_at <= newer.began_at));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LENGTH: Duration = Duration::from_millis(100);

    fn commit(at_ms: u64, end: u64) -> Commit {
        Commit {
            at: Duration::from_millis(at_ms),
            end: Lsn::from_raw(end),
        }
    }

    #[test]
    fn what_can_be_lost_stays_within_both_bounds() {
        let mut state = 1_u64;
        let mut below = |limit: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) % limit
        };
        for step_bytes in [100, WINDOW_BYTES_MAX / 8] {
            let (mut window, mut at_risk) = (Window::default(), Vec::<Commit>::new());
            let (mut now_ms, mut inserted, mut durable, mut refusals_count) = (0, 0, Lsn::ZERO, 0);
            for _ in 0..20_000 {
                (now_ms, inserted) = (now_ms + below(10), inserted + below(step_bytes));
                if below(8) == 0 {
                    durable = durable.advanced_by(below(inserted - durable.raw() + 1));
                }
                at_risk.retain(|commit| durable < commit.end);
                // Backends do not arrive in the order of their records.
                let next = commit(now_ms, inserted.saturating_sub(below(step_bytes)));
                if window.has_room(next, durable, LENGTH) {
                    window.add(next);
                    at_risk.push(next);
                    assert!(next.at - at_risk[0].at < LENGTH);
                    assert!(next.end.raw() <= durable.raw() + WINDOW_BYTES_MAX);
                } else {
                    refusals_count += 1;
                }
            }
            assert!((1000..19_000).contains(&refusals_count), "{refusals_count}");
        }
    }

    #[test]
    fn no_commit_waits_while_the_storage_lags_by_less_than_half_the_window() {
        let mut window = Window::default();
        for now_ms in 50..1000 {
            let next = commit(now_ms, now_ms);
            assert!(window.has_room(next, Lsn::from_raw(now_ms - 49), LENGTH));
            assert_eq!(window.add(next), now_ms % 10 == 0);
        }
    }

    #[test]
    fn a_window_of_zero_has_no_room() {
        assert!(!Window::default().has_room(commit(1, 1), Lsn::ZERO, Duration::ZERO));
    }
}

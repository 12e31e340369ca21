//! Decides until when the instance process lets its server commit asynchronously, and release locks early.

use std::time::Duration;

use units::Lsn;

use crate::config::{PERMIT_TERM, SUSPENSION};

/// How far the server's WAL has come.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// The end of the last asynchronous commit.
    pub committed: Lsn,
    /// The end of what the instance process has made flushes of.
    pub shipped: Lsn,
    /// The durable LSN.
    pub durable: Lsn,
}

/// Until when commits may be visible before they are durable, on the clock of [`lease_deadline::now`]. The default permits nothing.
#[derive(Clone, Copy, Debug, Default)]
pub struct Deadlines {
    /// For asynchronous commits.
    pub asynchronous: Option<Duration>,
    /// For early lock release, which stops while the storage nodes are not answering: reads would have to wait for them.
    pub early: Option<Duration>,
}

/// The permit of one writer's server.
#[derive(Clone, Copy, Debug, Default)]
pub struct Permit {
    renewed_at: Option<Duration>,
    suspended_until: Option<Duration>,
    /// A writer that was frozen may have been replaced. Only a quorum for WAL beyond this LSN shows that it was not.
    frozen_at: Option<Lsn>,
    /// What had been shipped at the previous renewal.
    shipped: Lsn,
}

impl Permit {
    /// Withholds the permit, because the server is about to be stopped or replaced.
    pub fn suspend(&mut self, now: Duration) {
        self.suspended_until = Some(now + SUSPENSION);
    }

    /// The new deadlines.
    pub fn renew(&mut self, now: Duration, progress: Progress) -> Deadlines {
        if self
            .renewed_at
            .replace(now)
            .is_some_and(|last| last + PERMIT_TERM <= now)
        {
            self.frozen_at = Some(progress.shipped);
        }
        self.frozen_at.take_if(|shipped| *shipped < progress.durable);
        // The planned step waits for these commits, and needs the whole suspension afterwards.
        if self.suspended_until.is_some() && progress.durable < progress.committed {
            self.suspend(now);
        }
        self.suspended_until.take_if(|until| *until <= now);
        let asynchronous = (self.frozen_at.is_none() && self.suspended_until.is_none()).then_some(now + PERMIT_TERM);
        let is_stalled = progress.durable < std::mem::replace(&mut self.shipped, progress.shipped);
        Deadlines {
            asynchronous,
            early: asynchronous.filter(|_| !is_stalled),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn renew(permit: &mut Permit, second: u64, lsns: [u64; 3]) -> Deadlines {
        let [committed, shipped, durable] = lsns.map(Lsn::from_raw);
        let progress = Progress {
            committed,
            shipped,
            durable,
        };
        permit.renew(Duration::from_secs(second), progress)
    }

    fn is_given(permit: &mut Permit, second: u64, lsns: [u64; 3]) -> bool {
        renew(permit, second, lsns).asynchronous.is_some()
    }

    #[test]
    fn locks_are_not_released_early_while_an_older_flush_lacks_its_quorum() {
        let permit = &mut Permit::default();
        let renewals = [[0, 20, 10], [0, 30, 20], [0, 40, 20], [0, 40, 30], [0, 40, 40]];
        let permits = renewals.map(|lsns| renew(permit, 0, lsns).early.is_some());
        assert_eq!(permits, [true, true, false, false, true]);
    }

    #[test]
    fn a_writer_that_was_frozen_needs_a_quorum_for_new_wal() {
        let permit = &mut Permit::default();
        assert!(is_given(permit, 100, [0, 20, 10]));
        assert!(!is_given(permit, 105, [0, 20, 10]));
        assert!(!is_given(permit, 106, [0, 30, 20]));
        assert!(is_given(permit, 107, [0, 30, 30]));
    }

    #[test]
    fn a_suspension_outlasts_the_wait_for_earlier_commits() {
        let permit = &mut Permit::default();
        permit.suspend(Duration::ZERO);
        assert!((0..=100).all(|second| !is_given(permit, second, [20, 20, 10])));
        let first = (101..1000).find(|second| is_given(permit, *second, [20, 20, 20]));
        assert_eq!(first, Some(100 + SUSPENSION.as_secs()));
    }
}

//! Decides until when the instance process lets its server commit asynchronously.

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

/// The permit of one writer's server.
#[derive(Clone, Copy, Debug, Default)]
pub struct Permit {
    renewed_at: Option<Duration>,
    suspended_until: Option<Duration>,
    /// A writer that was frozen may have been replaced. Only a quorum for WAL beyond this LSN shows that it was not.
    frozen_at: Option<Lsn>,
}

impl Permit {
    /// Withholds the permit, because the server is about to be stopped or replaced.
    pub fn suspend(&mut self, now: Duration) {
        self.suspended_until = Some(now + SUSPENSION);
    }

    /// The permit's new deadline, or `None` if commits have to be synchronous.
    pub fn renew(&mut self, now: Duration, progress: Progress) -> Option<Duration> {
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
        (self.frozen_at.is_none() && self.suspended_until.is_none()).then_some(now + PERMIT_TERM)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_given(permit: &mut Permit, second: u64, lsns: [u64; 3]) -> bool {
        let [committed, shipped, durable] = lsns.map(Lsn::from_raw);
        permit
            .renew(
                Duration::from_secs(second),
                Progress {
                    committed,
                    shipped,
                    durable,
                },
            )
            .is_some()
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

//! What the threads that work on one call share.

use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::{Duration, Instant};

use service_messages::Failure;

use crate::config::CANCEL_INTERVAL;
use crate::peer::{Peer, cancelled};

/// One request of the database server.
pub(crate) struct Call {
    pub(crate) peer: Peer,
    pub(crate) requests_count: AtomicU64,
    pub(crate) retries_count: AtomicU64,
    /// A server error has outlasted its retries, so it is probably caused by a row. The search for that row does not retry.
    pub(crate) has_lasting_error: AtomicBool,
}

impl Call {
    pub(crate) fn new(peer: Peer) -> Call {
        Call {
            peer,
            requests_count: AtomicU64::default(),
            retries_count: AtomicU64::default(),
            has_lasting_error: AtomicBool::default(),
        }
    }

    /// Fails if the call was cancelled.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        if self.peer.is_closed() {
            Err(cancelled())
        } else {
            Ok(())
        }
    }

    /// Waits, unless the call is cancelled.
    pub(crate) fn pause(&self, duration: Duration) -> Result<(), Failure> {
        let end = Instant::now() + duration;
        while let Some(rest) = end.checked_duration_since(Instant::now()) {
            self.check()?;
            std::thread::sleep(rest.min(CANCEL_INTERVAL));
        }
        Ok(())
    }
}

//! The passes over everything at rest that are asked for, under way and done.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use wire_format::message::ScrubStatus;

use crate::last_pass::seconds_since_1970;

/// The passes so far, for the status.
#[derive(Default)]
pub(crate) struct Passes {
    status: Mutex<ScrubStatus>,
    asked: Condvar,
}

impl Passes {
    pub(crate) fn now(&self) -> MutexGuard<'_, ScrubStatus> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What there is to say, but for what the store counts.
    pub(crate) fn status(&self) -> ScrubStatus {
        self.now().clone()
    }

    /// When the last pass ended before the node was started.
    pub(crate) fn remember(&self, ended_at: Option<u64>) {
        self.now().ended_at = ended_at.unwrap_or(0);
    }

    /// Asks for a pass that begins now.
    pub(crate) fn ask(&self) {
        self.now().asked += 1;
        self.asked.notify_all();
    }

    /// Waits until a pass after this one is requested, for at most `limit`.
    pub(crate) fn wait_for_request_after(&self, pass: u64, limit: Duration) {
        let waited = self
            .asked
            .wait_timeout_while(self.now(), limit, |status| status.asked <= pass);
        drop(waited.unwrap_or_else(PoisonError::into_inner));
    }

    pub(crate) fn is_asked_after(&self, pass: u64) -> bool {
        pass < self.now().asked
    }

    pub(crate) fn begin(&self, bytes_expected: u64) -> u64 {
        let mut now = self.now();
        now.is_under_way = true;
        now.bytes = 0;
        now.bytes_expected = bytes_expected;
        now.failed = None;
        now.asked
    }

    pub(crate) fn end(&self, pass: u64, failed: Option<String>) {
        let mut now = self.now();
        now.is_under_way = false;
        now.ended = pass;
        now.ended_at = seconds_since_1970();
        now.failed = failed;
    }
}

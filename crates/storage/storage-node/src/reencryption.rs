//! The background thread's steps of re-encryption, and the progress that the heartbeats report.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

pub use page_store::EncryptionProgress;
use page_store::{PageStore, Throttle};

use crate::metrics::UPKEEP_FAILED;

/// The pause after a step that found nothing to do. Each step looks at all layers.
const IDLE_PAUSE: Duration = Duration::from_millis(500);
/// The pause after a step that failed, which may have written much in vain.
const FAILURE_PAUSE: Duration = Duration::from_secs(5);

static PROGRESS: Mutex<Vec<EncryptionProgress>> = Mutex::new(Vec::new());

/// The progress of the node in this process, as of its last step. It is empty until the store is open.
pub fn progress() -> Vec<EncryptionProgress> {
    PROGRESS.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

#[derive(Default)]
pub(crate) struct Reencryption {
    paused_until: Option<Instant>,
    /// Why the last step failed.
    failure: Option<String>,
}

impl Reencryption {
    /// Takes a step unless it is pausing, and returns whether there was work.
    pub(crate) fn step(&mut self, store: &PageStore, throttle: Throttle<'_>) -> bool {
        if self.paused_until.is_some_and(|until| Instant::now() < until) {
            return false;
        }
        let (pause, failure) = match store.reencrypt(throttle) {
            Ok(true) => (None, None),
            Ok(false) => (Some(IDLE_PAUSE), None),
            Err(error) => (Some(FAILURE_PAUSE), Some(error.to_string())),
        };
        if let Some(error) = &failure {
            UPKEEP_FAILED.increment();
            if failure != self.failure {
                tracing::warn!(error, "store.reencrypt: failed and will be retried");
            }
        }
        (self.paused_until, self.failure) = (pause.map(|pause| Instant::now() + pause), failure);
        self.publish(store.encryption_progress());
        pause.is_none()
    }

    fn publish(&self, mut volumes: Vec<EncryptionProgress>) {
        for volume in volumes.iter_mut().filter(|volume| 0 < volume.pending_bytes) {
            volume.waiting_for = volume.waiting_for.take().or_else(|| self.failure.clone());
        }
        *PROGRESS.lock().unwrap_or_else(PoisonError::into_inner) = volumes;
    }
}

//! Briefly keeps transactions from committing, so that a snapshot shows exactly what the binlog has.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::audit;

/// How long new commits wait for the running ones. After that there is no pause.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(50);
const POLL: Duration = Duration::from_micros(200);

static IS_PAUSED: AtomicBool = AtomicBool::new(false);
static RUNNING_COUNT: AtomicUsize = AtomicUsize::new(0);

/// No client commits until this is dropped.
pub(super) struct Paused(());

impl Drop for Paused {
    fn drop(&mut self) {
        IS_PAUSED.store(false, SeqCst);
    }
}

pub(super) fn begin() -> Option<Paused> {
    assert!(!IS_PAUSED.swap(true, SeqCst), "one thread leads the comparison");
    let (paused, began) = (Paused(()), Instant::now());
    while RUNNING_COUNT.load(SeqCst) != 0 {
        if DRAIN_TIMEOUT < began.elapsed() {
            return None;
        }
        sleep(POLL);
    }
    Some(paused)
}

/// Runs a commit of this thread as soon as there is no pause.
pub fn around<T>(commit: impl FnOnce() -> T) -> T {
    RUNNING_COUNT.fetch_add(1, SeqCst);
    // Local sessions take the snapshot, and write only tables that are not compared.
    while IS_PAUSED.load(SeqCst) && !audit::IS_INTERNAL.get() {
        RUNNING_COUNT.fetch_sub(1, SeqCst);
        while IS_PAUSED.load(SeqCst) {
            sleep(POLL);
        }
        RUNNING_COUNT.fetch_add(1, SeqCst);
    }
    let outcome = commit();
    RUNNING_COUNT.fetch_sub(1, SeqCst);
    outcome
}

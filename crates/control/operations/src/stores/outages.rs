//! Warns the caller while an operation waits for an unavailable store.
//!
//! Stores retry on download threads, which cannot borrow a call's observer. They therefore announce an outage to the whole process,
//! and each call that uses a store forwards the announcements.

use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread::ThreadId;
use std::time::Duration;

use object_store::{Patience, StoreError};

use crate::context::Context;

const RETRY_MINUTES: u64 = 5;
/// An operation that gives up loses its work, so it retries much longer than a daemon does.
pub(crate) const PATIENCE: Patience = Patience {
    timeout: Duration::from_secs(60 * RETRY_MINUTES),
    on_outage: announce,
};

/// The calls in progress.
static LISTENERS: Mutex<Vec<Weak<Listener>>> = Mutex::new(Vec::new());

/// One call. Its channel closes when the call drops it.
struct Listener {
    thread: ThreadId,
    warnings: Sender<String>,
}

/// Runs `work`, and reports the outages of stores as warnings meanwhile. Calls may be nested.
pub(crate) fn report_outages<T>(context: &Context<'_>, work: impl FnOnce() -> T) -> T {
    forward(|warning| context.warn(warning), work)
}

fn forward<T>(warn: impl FnMut(String) + Send, work: impl FnOnce() -> T) -> T {
    let thread = std::thread::current().id();
    if listeners()
        .iter()
        .filter_map(Weak::upgrade)
        .any(|outer| outer.thread == thread)
    {
        return work();
    }
    std::thread::scope(|scope| {
        let (warnings, received) = mpsc::channel();
        let listener = Arc::new(Listener { thread, warnings });
        listeners().push(Arc::downgrade(&listener));
        scope.spawn(move || received.into_iter().for_each(warn));
        work()
    })
}

fn announce(error: &StoreError) {
    let warning = format!("{error}; retrying for up to {RETRY_MINUTES} minutes");
    listeners().retain(|listener| {
        listener
            .upgrade()
            .is_some_and(|call| call.warnings.send(warning.clone()).is_ok())
    });
}

fn listeners() -> MutexGuard<'static, Vec<Weak<Listener>>> {
    let mut listeners = LISTENERS.lock().unwrap_or_else(PoisonError::into_inner);
    listeners.retain(|listener| 0 < listener.strong_count());
    listeners
}

#[cfg(test)]
mod tests {
    use object_store::Trouble;

    use super::*;

    #[test]
    fn a_call_gets_the_outages_of_other_threads_only_while_it_runs() {
        let fail = |what: &'static str| {
            let download = std::thread::spawn(move || (PATIENCE.on_outage)(&StoreError::new(Trouble::Busy, what)));
            download.join().unwrap();
        };
        let mut warnings = Vec::new();
        fail("before");
        forward(
            |warning| warnings.push(warning),
            || {
                forward(|_| panic!("the outer call reports it"), || fail("during"));
            },
        );
        assert_eq!(warnings, ["during; retrying for up to 5 minutes"]);
    }
}

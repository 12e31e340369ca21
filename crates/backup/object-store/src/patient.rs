//! Retries with exponential backoff.
//!
//! They happen here instead of in the S3 library, so that each attempt is signed with current credentials, and so that they also
//! cover conditional writes, truncated listings and share links.

use std::cell::Cell;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;

use crate::store::{Creation, Store, StoreError, Trouble};

/// Every request gets this many attempts, unless they take longer than [`FIRST_ATTEMPTS_TIMEOUT`] together.
const FIRST_ATTEMPTS: u32 = 6;
const FIRST_ATTEMPTS_TIMEOUT: Duration = Duration::from_secs(45);
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(4);

/// How long transient failures are retried.
#[derive(Clone, Copy)]
pub struct Patience {
    /// The time after which a request fails. It applies once the store has responded: a mistyped endpoint fails within seconds.
    pub timeout: Duration,
    /// Called once per outage, when the first attempts have failed and the retries continue.
    pub on_outage: fn(&StoreError),
}

impl Patience {
    /// For daemons, which report a failure and then try again.
    pub const DAEMON: Patience = Patience {
        timeout: Duration::from_secs(10),
        on_outage: |_| {},
    };

    /// The pause after so many failed attempts; `None`: the request fails.
    fn pause(&self, attempts: u32, elapsed: Duration, has_responded: bool) -> Option<Duration> {
        let is_early = attempts < FIRST_ATTEMPTS && elapsed < FIRST_ATTEMPTS_TIMEOUT;
        let pause = PAUSE_MAX.min(PAUSE_MIN * 2_u32.saturating_pow(attempts - 1));
        (is_early || has_responded && elapsed < self.timeout).then_some(pause)
    }
}

/// Retries transient failures. Every request of a [`Store`] may be repeated.
pub struct Patient<S> {
    pub(crate) store: S,
    patience: Patience,
    has_responded: AtomicBool,
    is_outage_reported: AtomicBool,
}

impl<S: Store> Patient<S> {
    /// In front of this store.
    pub fn new(store: S, patience: Patience) -> Patient<S> {
        Patient {
            store,
            patience,
            has_responded: AtomicBool::new(false),
            is_outage_reported: AtomicBool::new(false),
        }
    }

    pub(crate) fn retry<T>(&self, mut request: impl FnMut() -> Result<T, StoreError>) -> Result<T, StoreError> {
        let (began, mut attempts) = (Instant::now(), 0);
        loop {
            let result = request();
            if !result.as_ref().is_err_and(|error| error.trouble == Trouble::Away) {
                self.has_responded.store(true, Ordering::Relaxed);
            }
            let Some(error) = result.as_ref().err().filter(|error| error.is_transient()) else {
                self.is_outage_reported.store(false, Ordering::Relaxed);
                return result;
            };
            attempts += 1;
            let has_responded = self.has_responded.load(Ordering::Relaxed);
            let Some(pause) = self.patience.pause(attempts, began.elapsed(), has_responded) else {
                return result;
            };
            if FIRST_ATTEMPTS <= attempts && !self.is_outage_reported.swap(true, Ordering::Relaxed) {
                (self.patience.on_outage)(error);
            }
            // Jitter keeps parallel requests from returning to a throttled store all at once.
            let percent = 75 + getrandom::u32().unwrap_or_default() % 50;
            std::thread::sleep(pause * percent / 100);
        }
    }
}

impl<S: Store> Store for Patient<S> {
    fn get(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
        self.retry(|| self.store.get(name))
    }

    fn get_range(&self, name: &str, range: Range<u64>) -> Result<Option<Bytes>, StoreError> {
        self.retry(|| self.store.get_range(name, range.clone()))
    }

    fn create(&self, name: &str, content: &Bytes) -> Result<Creation, StoreError> {
        let is_first = Cell::new(true);
        // A server that has the object may refuse it and hang up before it has read it: sent again, it would fail for ever.
        self.retry(|| match is_first.replace(false) || self.store.get(name)?.is_none() {
            true => self.store.create(name, content),
            false => Ok(Creation::Exists),
        })
    }

    fn list(&self, folder: &str) -> Result<Vec<String>, StoreError> {
        self.retry(|| self.store.list(folder))
    }

    fn remove(&self, name: &str) -> Result<(), StoreError> {
        self.retry(|| self.store.remove(name))
    }

    fn link(&self, name: &str, seconds: u64) -> Option<String> {
        self.store.link(name, seconds)
    }

    fn is_remote(&self) -> bool {
        self.store.is_remote()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_store_that_has_responded_is_retried_until_the_timeout() {
        let patience = Patience {
            timeout: Duration::from_secs(300),
            ..Patience::DAEMON
        };
        let pause =
            |attempts, seconds, has_responded| patience.pause(attempts, Duration::from_secs(seconds), has_responded);
        assert_eq!(pause(1, 0, false), Some(PAUSE_MIN));
        assert_eq!(pause(5, 1, false), Some(16 * PAUSE_MIN));
        assert_eq!(pause(6, 2, false), None);
        assert_eq!(pause(2, 60, false), None);
        assert_eq!(pause(80, 299, true), Some(PAUSE_MAX));
        assert_eq!(pause(80, 300, true), None);
    }
}

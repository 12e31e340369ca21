//! A store whose requests are retried.
//!
//! The retries happen here instead of in the S3 library, so that each attempt is signed with current credentials, and so that they also
//! cover conditional writes, truncated listings and share links.

use std::cell::Cell;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;

use crate::retry::{FIRST_ATTEMPTS, Retries};
use crate::store::{Creation, Store, StoreError, Trouble};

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
        // The timeout begins with the first failure, because an upload can take longer than it.
        let mut retries = None;
        loop {
            let result = request();
            if !result.as_ref().is_err_and(|error| error.trouble == Trouble::Away) {
                self.has_responded.store(true, Ordering::Relaxed);
            }
            let Some(error) = result.as_ref().err().filter(|error| error.is_transient()) else {
                self.is_outage_reported.store(false, Ordering::Relaxed);
                return result;
            };
            let retries = retries.get_or_insert_with(|| Retries::within(self.patience.timeout));
            let has_responded = self.has_responded.load(Ordering::Relaxed);
            let Some(pause) = retries.next_pause(has_responded, None) else {
                return result;
            };
            if FIRST_ATTEMPTS <= retries.failures_count() && !self.is_outage_reported.swap(true, Ordering::Relaxed) {
                (self.patience.on_outage)(error);
            }
            std::thread::sleep(pause);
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

    fn folders(&self) -> Result<Vec<String>, StoreError> {
        self.retry(|| self.store.folders())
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

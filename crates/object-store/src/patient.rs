//! A store that is asked again when it asks for patience.

use std::cell::Cell;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;

use crate::store::{Creation, Store, StoreError, Trouble};

/// Attempts for one request, and the pause after the first; each pause is twice the one before.
const ATTEMPTS: u32 = 6;
const FIRST_PAUSE: Duration = Duration::from_millis(50);

/// Repeats what failed for the moment. Every request of a [`Store`] may be repeated.
pub struct Patient<S>(S);

impl<S: Store> Patient<S> {
    /// In front of this store.
    pub fn new(store: S) -> Patient<S> {
        Patient(store)
    }
}

fn repeated<T>(ask: impl Fn() -> Result<T, StoreError>) -> Result<T, StoreError> {
    for attempt in 0..ATTEMPTS - 1 {
        match ask() {
            Err(error) if error.trouble == Trouble::Away => std::thread::sleep(FIRST_PAUSE * (1 << attempt)),
            answer => return answer,
        }
    }
    ask()
}

impl<S: Store> Store for Patient<S> {
    fn get(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
        repeated(|| self.0.get(name))
    }

    fn get_range(&self, name: &str, range: Range<u64>) -> Result<Option<Bytes>, StoreError> {
        repeated(|| self.0.get_range(name, range.clone()))
    }

    fn create(&self, name: &str, content: &Bytes) -> Result<Creation, StoreError> {
        let is_first = Cell::new(true);
        // A server that has the object may refuse it and hang up before it has read it: sent again, it would fail for ever.
        repeated(|| match is_first.replace(false) || self.0.get(name)?.is_none() {
            true => self.0.create(name, content),
            false => Ok(Creation::Exists),
        })
    }

    fn list(&self, folder: &str) -> Result<Vec<String>, StoreError> {
        repeated(|| self.0.list(folder))
    }

    fn remove(&self, name: &str) -> Result<(), StoreError> {
        repeated(|| self.0.remove(name))
    }

    fn link(&self, name: &str, seconds: u64) -> Option<String> {
        self.0.link(name, seconds)
    }
}

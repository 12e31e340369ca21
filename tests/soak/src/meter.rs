//! The latencies and errors of one workload.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::journal::Journal;

/// A handle that the workload and the sampler share.
#[derive(Clone)]
pub struct Meter {
    pub name: &'static str,
    journal: Journal,
    counts: Arc<Mutex<Counts>>,
}

#[derive(Default)]
struct Counts {
    successes: u64,
    errors: u64,
    /// The sampler empties this list.
    latencies: Vec<Duration>,
}

impl Meter {
    pub fn new(name: &'static str, journal: &Journal) -> Meter {
        Meter {
            name,
            journal: journal.clone(),
            counts: Arc::default(),
        }
    }

    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().expect("no thread panics while it holds the counts")
    }

    /// Times a request. `None` means that it has failed, which is counted and logged.
    pub fn measure<T>(&self, request: impl FnOnce() -> Result<T>) -> Result<Option<T>> {
        let started = Instant::now();
        match request() {
            Ok(answer) => {
                self.note_success(started.elapsed());
                Ok(Some(answer))
            }
            Err(error) => self.note_error(&error).map(|()| None),
        }
    }

    pub fn note_success(&self, latency: Duration) {
        let mut counts = self.counts();
        counts.successes += 1;
        counts.latencies.push(latency);
    }

    pub fn note_error(&self, error: &anyhow::Error) -> Result<()> {
        self.counts().errors += 1;
        self.journal.client_error(self.name, error)
    }

    pub fn successes_count(&self) -> u64 {
        self.counts().successes
    }

    pub fn errors_count(&self) -> u64 {
        self.counts().errors
    }

    /// The p99 of the successful requests since the last call, if there were any.
    pub fn take_p99(&self) -> Option<Duration> {
        let mut latencies = std::mem::take(&mut self.counts().latencies);
        latencies.sort();
        let rank = (latencies.len() * 99).div_ceil(100);
        rank.checked_sub(1).map(|index| latencies[index])
    }
}

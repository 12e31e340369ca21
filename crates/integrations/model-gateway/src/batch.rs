//! Divides the rows of a call into requests, sends several at a time, and finds the rows that a model rejects.
//!
//! The server reads rows ahead, so a batch may contain a bad row that the query never uses. A rejected request is therefore halved
//! until the error belongs to single rows.
//!
//! Invariant: a row gets another row's error only if the service itself has failed, or has rejected [`REJECTED_ROWS_MAX`] earlier rows.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use service_messages::config::RESULTS_BYTES_MAX;
use service_messages::{Class, Failure, Output, Rows};

use crate::config::REJECTED_ROWS_MAX;

/// How the rows of a protocol are sent.
pub(crate) struct Batching<Input> {
    /// The rows in one request. One with too many bytes is halved like a rejected one.
    pub(crate) rows_max: usize,
    /// The simultaneous requests.
    pub(crate) concurrency: usize,
    /// Only rows with the same key share a request.
    pub(crate) key: fn(&Input) -> String,
}

/// The rows of one request, each with its index in the call, in ascending order.
type Chunk<Input> = Vec<(usize, Input)>;

/// The state of a call.
struct Progress<Input> {
    /// The unsent requests, by the index of their first row.
    pending: BTreeMap<usize, Chunk<Input>>,
    results: BTreeMap<usize, Result<Vec<u8>, Failure>>,
    results_bytes: usize,
    /// The rows that were rejected in a request of their own.
    rejected: BTreeMap<usize, Failure>,
    /// A failure that no row has caused. Nothing is sent after it.
    fatal: Option<Failure>,
}

impl<Input: Send> Batching<Input> {
    /// For a protocol in which any rows can share a request.
    pub(crate) fn new(rows_max: usize, concurrency: usize) -> Self {
        Batching {
            rows_max,
            concurrency,
            key: |_| String::new(),
        }
    }

    /// Returns the encoded result of each row. `send` returns one result for each of its inputs.
    pub(crate) fn run<T: Output>(
        &self,
        rows: impl IntoIterator<Item = Result<Input, Failure>>,
        send: impl Fn(&[&Input]) -> Result<Rows<T>, Failure> + Sync,
    ) -> Rows<Vec<u8>> {
        let progress = self.divide(rows);
        let (threads_count, progress) = (progress.pending.len().min(self.concurrency), Mutex::new(progress));
        let next = || lock(&progress).next_request();
        let work = || {
            while let Some(chunk) = next() {
                let outputs = send(&Vec::from_iter(chunk.iter().map(|(_, input)| input)));
                let encoded = outputs.map(|outputs| outputs.into_iter().map(|output| output?.encode()).collect());
                lock(&progress).note_response(chunk, encoded);
            }
        };
        std::thread::scope(|scope| {
            for _ in 1..threads_count {
                // The threads that have started do all the work.
                if std::thread::Builder::new().spawn_scoped(scope, work).is_err() {
                    break;
                }
            }
            work();
        });
        std::mem::take(&mut lock(&progress).results).into_values().collect()
    }

    fn divide(&self, rows: impl IntoIterator<Item = Result<Input, Failure>>) -> Progress<Input> {
        let (mut pending, mut results) = (BTreeMap::<usize, Chunk<Input>>::new(), BTreeMap::new());
        let mut latest_of_key = BTreeMap::new();
        for (index, row) in rows.into_iter().enumerate() {
            match row {
                Ok(input) => {
                    let first = latest_of_key.entry((self.key)(&input)).or_insert(index);
                    if pending.get(first).is_some_and(|chunk| chunk.len() == self.rows_max) {
                        *first = index;
                    }
                    pending.entry(*first).or_default().push((index, input));
                }
                Err(failure) => drop(results.insert(index, Err(failure))),
            }
        }
        Progress {
            pending,
            results,
            results_bytes: 0,
            rejected: BTreeMap::new(),
            fatal: None,
        }
    }
}

/// Sends each row in a request of its own.
pub(crate) fn singly<Input: Send, T: Output>(
    concurrency: usize,
    rows: Vec<Input>,
    send: impl Fn(&Input) -> Result<T, Failure> + Sync,
) -> Rows<Vec<u8>> {
    Batching::new(1, concurrency).run(rows.into_iter().map(Ok), |rows| Ok(vec![Ok(send(rows[0])?)]))
}

impl<Input> Progress<Input> {
    fn next_request(&mut self) -> Option<Chunk<Input>> {
        loop {
            let (first, chunk) = self.pending.pop_first()?;
            let rejection = self.rejected.range(..first).nth(REJECTED_ROWS_MAX - 1);
            match self.fatal.as_ref().or(rejection.map(|(_, failure)| failure)).cloned() {
                Some(failure) => self.fail(&chunk, &failure),
                None => return Some(chunk),
            }
        }
    }

    fn note_response(&mut self, mut chunk: Chunk<Input>, response: Result<Rows<Vec<u8>>, Failure>) {
        match response {
            Ok(outputs) => {
                assert_eq!(outputs.len(), chunk.len(), "a protocol checks the number of results");
                self.results_bytes += outputs.iter().flatten().map(Vec::len).sum::<usize>();
                self.results.extend(chunk.iter().map(|(index, _)| *index).zip(outputs));
                if RESULTS_BYTES_MAX < self.results_bytes {
                    let message = format!("the results of a batch have more than {RESULTS_BYTES_MAX} bytes");
                    self.fatal = Some(Failure::new(Class::TooLarge, message).hint("Send fewer rows in a batch."));
                }
            }
            Err(failure) if !matches!(failure.class, Class::InvalidInput | Class::Failed | Class::TooLarge) => {
                self.fail(&chunk, &failure);
                self.fatal.get_or_insert(failure);
            }
            Err(failure) if chunk.len() == 1 => {
                self.fail(&chunk, &failure);
                self.rejected.insert(chunk[0].0, failure);
            }
            Err(_) => {
                let second = chunk.split_off(chunk.len() / 2);
                self.pending.extend([chunk, second].map(|half| (half[0].0, half)));
            }
        }
    }

    fn fail(&mut self, chunk: &Chunk<Input>, failure: &Failure) {
        self.results
            .extend(chunk.iter().map(|(index, _)| (*index, Err(failure.clone()))));
    }
}

fn lock<T>(state: &Mutex<T>) -> MutexGuard<'_, T> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use super::*;

    #[test]
    fn batched_results_equal_those_of_single_rows_wherever_the_bad_rows_are() {
        for bad_rows in 0..1_u32 << REJECTED_ROWS_MAX {
            let single = |row: u32| match bad_rows >> row & 1 {
                0 => Ok(row.to_string()),
                _ => Err(Failure::new(Class::InvalidInput, row.to_string())),
            };
            let batching = Batching {
                rows_max: 3,
                concurrency: 2,
                key: |row: &u32| (row % 2).to_string(),
            };
            let rows = 0..REJECTED_ROWS_MAX as u32;
            let results = batching.run(rows.clone().map(Ok), |rows| {
                assert!(rows.len() <= 3 && rows.iter().all(|row| *row % 2 == rows[0] % 2));
                rows.iter().map(|row| single(**row).map(Ok)).collect()
            });
            assert_eq!(results, Vec::from_iter(rows.map(|row| single(row)?.encode())));
        }
    }

    #[test]
    fn a_service_that_always_fails_gets_few_requests() {
        for (class, expected_count) in [(Class::Unavailable, 1), (Class::InvalidInput, 21)] {
            let requests_count = AtomicUsize::new(0);
            let results = Batching::new(512, 1).run::<String>((0..2000).map(Ok), |_| {
                requests_count.fetch_add(1, Relaxed);
                Err(Failure::new(class, ""))
            });
            assert_eq!(results, vec![Err(Failure::new(class, "")); 2000]);
            assert_eq!(requests_count.into_inner(), expected_count);
        }
    }
}

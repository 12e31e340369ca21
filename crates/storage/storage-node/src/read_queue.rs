//! Reads that wait for a reading thread, and how many such threads there are.
//!
//! Each read wakes one thread. Threads that shared a channel's end would hand it on to each other, and two would wake for each read.
//!
//! Invariant: one thread stays until the queue is closed, so a read never depends on the start of another.

use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A queue with a limit, from tasks to threads.
pub(crate) struct ReadQueue<T> {
    state: Mutex<State<T>>,
    changed: Condvar,
    places: Arc<Semaphore>,
    threads_max: usize,
    idle_time: Duration,
}

struct State<T> {
    /// Each with its place.
    waiting: VecDeque<(T, OwnedSemaphorePermit)>,
    threads_count: usize,
    /// The threads that wait for a read.
    idle_count: usize,
}

/// What became of a read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Pushed {
    /// One of the running threads will take it.
    ForRunningThread,
    /// The caller has to start a thread, which already counts.
    ForNewThread,
    Closed,
}

/// Closes the queue when it is dropped.
pub(crate) struct Open<T>(pub(crate) Arc<ReadQueue<T>>);

impl<T> Drop for Open<T> {
    fn drop(&mut self) {
        let _no_thread_looks = self.0.state();
        self.0.places.close();
        self.0.changed.notify_all();
    }
}

impl<T> ReadQueue<T> {
    /// The caller starts the first thread. A further one ends once it has been idle for `idle_time`.
    pub(crate) fn open(places_count: usize, threads_max: usize, idle_time: Duration) -> Open<T> {
        Open(Arc::new(ReadQueue {
            state: Mutex::new(State {
                waiting: VecDeque::new(),
                threads_count: 1,
                idle_count: 0,
            }),
            changed: Condvar::new(),
            places: Arc::new(Semaphore::new(places_count)),
            threads_max,
            idle_time,
        }))
    }

    fn state(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn count(&self) -> usize {
        self.state().waiting.len()
    }

    /// Waits for a place.
    pub(crate) async fn push(&self, read: T) -> Pushed {
        let Ok(place) = self.places.clone().acquire_owned().await else {
            return Pushed::Closed;
        };
        let mut state = self.state();
        state.waiting.push_back((read, place));
        let needs_thread = state.idle_count < state.waiting.len() && state.threads_count < self.threads_max;
        state.threads_count += usize::from(needs_thread);
        drop(state);
        self.changed.notify_one();
        match needs_thread {
            true => Pushed::ForNewThread,
            false => Pushed::ForRunningThread,
        }
    }

    /// The thread that [`Pushed::ForNewThread`] has asked for could not be started.
    pub(crate) fn note_not_started(&self) {
        self.state().threads_count -= 1;
    }

    /// Waits for the oldest read. `None`: the calling thread has to end.
    pub(crate) fn pop(&self) -> Option<T> {
        let is_idle = |state: &mut State<T>| state.waiting.is_empty() && !self.places.is_closed();
        let mut state = self.state();
        loop {
            if let Some((read, _place)) = state.waiting.pop_front() {
                return Some(read);
            }
            state.idle_count += 1;
            let waited = self.changed.wait_timeout_while(state, self.idle_time, is_idle);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
            state.idle_count -= 1;
            // Another thread is certain to exist only if it is idle too: one that counts may yet fail to start.
            if state.waiting.is_empty() && (0 < state.idle_count || self.places.is_closed()) {
                state.threads_count -= 1;
                return None;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_read_is_taken_once_and_threads_end_with_the_queue() {
        let open = ReadQueue::open(2, 2, Duration::from_secs(3600));
        let queue = open.0.clone();
        assert_eq!(queue.push(0).await, Pushed::ForNewThread);
        assert_eq!(queue.push(1).await, Pushed::ForRunningThread);
        let beyond = tokio::time::timeout(Duration::from_millis(10), queue.push(2)).await;
        assert!(beyond.is_err() && queue.count() == 2);

        let threads = [queue.clone(), queue.clone()]
            .map(|queue| std::thread::spawn(move || Vec::from_iter(std::iter::from_fn(|| queue.pop()))));
        for read in 2..1000 {
            assert_eq!(queue.push(read).await, Pushed::ForRunningThread);
        }
        drop(open);
        let mut taken = threads.map(|thread| thread.join().unwrap()).concat();
        taken.sort_unstable();
        assert_eq!(taken, Vec::from_iter(0..1000));
        assert_eq!(queue.push(1000).await, Pushed::Closed);
    }

    #[tokio::test]
    async fn idle_threads_end_except_for_one() {
        let open = ReadQueue::open(8, 3, Duration::from_millis(5));
        for read in 0..2 {
            assert_eq!(open.0.push(read).await, Pushed::ForNewThread);
        }
        let (ended, ends) = std::sync::mpsc::channel();
        let (taken, reads) = std::sync::mpsc::channel();
        for _ in 0..3 {
            let (queue, ended, taken) = (open.0.clone(), ended.clone(), taken.clone());
            std::thread::spawn(move || {
                std::iter::from_fn(|| queue.pop())
                    .try_for_each(|read| taken.send(read))
                    .unwrap();
                ended.send(())
            });
        }
        assert_eq!(ends.iter().take(2).count(), 2);
        assert!(ends.recv_timeout(Duration::from_millis(50)).is_err());
        assert_eq!(open.0.push(2).await, Pushed::ForRunningThread);
        assert_eq!(reads.iter().take(3).sum::<i32>(), 3);
    }
}

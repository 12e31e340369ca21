//! Reads that wait for a reading thread.
//!
//! Each wakes one thread. Threads that shared a channel's end would hand it on to each other, and two would wake for each read.

use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A queue with a limit, from tasks to threads.
pub(crate) struct ReadQueue<T> {
    /// Each with its place.
    waiting: Mutex<VecDeque<(T, OwnedSemaphorePermit)>>,
    changed: Condvar,
    places: Arc<Semaphore>,
}

/// Closes the queue when it is dropped.
pub(crate) struct Open<T>(pub(crate) Arc<ReadQueue<T>>);

impl<T> Drop for Open<T> {
    fn drop(&mut self) {
        let _no_thread_looks = self.0.waiting();
        self.0.places.close();
        self.0.changed.notify_all();
    }
}

impl<T> ReadQueue<T> {
    pub(crate) fn open(places_count: usize) -> Open<T> {
        Open(Arc::new(ReadQueue {
            waiting: Mutex::default(),
            changed: Condvar::new(),
            places: Arc::new(Semaphore::new(places_count)),
        }))
    }

    fn waiting(&self) -> MutexGuard<'_, VecDeque<(T, OwnedSemaphorePermit)>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn count(&self) -> usize {
        self.waiting().len()
    }

    /// Waits for a place. `false`: the queue is closed.
    pub(crate) async fn push(&self, read: T) -> bool {
        let Ok(place) = self.places.clone().acquire_owned().await else {
            return false;
        };
        self.waiting().push_back((read, place));
        self.changed.notify_one();
        true
    }

    /// Waits for the oldest one. `None`: the queue is closed.
    pub(crate) fn pop(&self) -> Option<T> {
        let is_idle = |waiting: &mut VecDeque<_>| waiting.is_empty() && !self.places.is_closed();
        let waiting = self.changed.wait_while(self.waiting(), is_idle);
        let (read, _place) = waiting.unwrap_or_else(PoisonError::into_inner).pop_front()?;
        Some(read)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn each_read_is_taken_once_and_threads_end_with_the_queue() {
        let open = ReadQueue::open(2);
        let queue = open.0.clone();
        assert!(queue.push(0).await && queue.push(1).await);
        let beyond = tokio::time::timeout(Duration::from_millis(10), queue.push(2)).await;
        assert!(beyond.is_err() && queue.count() == 2);

        let threads = [queue.clone(), queue.clone()]
            .map(|queue| std::thread::spawn(move || Vec::from_iter(std::iter::from_fn(|| queue.pop()))));
        for read in 2..1000 {
            assert!(queue.push(read).await);
        }
        drop(open);
        let mut taken = threads.map(|thread| thread.join().unwrap()).concat();
        taken.sort_unstable();
        assert_eq!(taken, Vec::from_iter(0..1000));
        assert!(!queue.push(1000).await);
    }
}

//! Lets threads wait until the instance reports that a number of changes is durable.
//!
//! One of the waiting threads listens for all, so a single commit needs no further thread. It wakes only those whose changes are durable.
//!
//! Invariant: while any thread waits, one of them is listening or was woken to do so.

use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{self, Thread};

use rustix::event::{EventfdFlags, PollFd, PollFlags, eventfd, poll};
use rustix::io::Errno;

/// The durable count, and the threads that wait for a higher one.
pub struct Durability {
    /// The instance sends each new count on it.
    reports: UnixStream,
    /// Wakes the listener.
    alarm: OwnedFd,
    count: AtomicU64,
    waiting: Mutex<Waiting>,
}

#[derive(Default)]
struct Waiting {
    has_listener: bool,
    /// The other threads, with the counts that they wait for.
    parked: Vec<(u64, Thread)>,
}

impl Durability {
    pub(crate) fn new(reports: UnixStream) -> io::Result<Durability> {
        Ok(Durability {
            reports,
            alarm: eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?,
            count: AtomicU64::new(0),
            waiting: Mutex::default(),
        })
    }

    /// How many changes are known to be durable. It advances only while a thread waits.
    pub fn count(&self) -> u64 {
        self.count.load(Ordering::Acquire)
    }

    /// Returns `true` when so many changes are durable, or `false` once `is_cut_short`.
    pub fn wait(&self, wanted: u64, mut is_cut_short: impl FnMut() -> bool) -> io::Result<bool> {
        if wanted <= self.count() {
            return Ok(true);
        }
        while self.count() < wanted && !is_cut_short() {
            self.wait_once(wanted)?;
        }
        let waiting = self.waiting();
        if let Some((_, successor)) = waiting.parked.first().filter(|_| !waiting.has_listener) {
            successor.unpark();
        }
        Ok(wanted <= self.count())
    }

    /// Makes a waiting thread check whether its wait is cut short. It may miss this if it is just becoming the listener.
    pub fn interrupt(&self, thread: &Thread) {
        thread.unpark();
        rustix::io::write(&self.alarm, &1_u64.to_ne_bytes()).expect("the listener resets the counter");
    }

    fn wait_once(&self, wanted: u64) -> io::Result<()> {
        let mut waiting = self.waiting();
        if wanted <= self.count() {
            return Ok(());
        }
        if std::mem::replace(&mut waiting.has_listener, true) {
            let own = thread::current();
            waiting.parked.push((wanted, own.clone()));
            drop(waiting);
            thread::park();
            self.waiting().parked.retain(|(_, thread)| thread.id() != own.id());
            return Ok(());
        }
        drop(waiting);
        let count = self.listen()?;
        let mut waiting = self.waiting();
        self.count.store(count, Ordering::Release);
        waiting.has_listener = false;
        let served = Vec::from_iter(waiting.parked.extract_if(.., |(wanted, _)| *wanted <= count));
        drop(waiting);
        served.into_iter().for_each(|(_, thread)| thread.unpark());
        Ok(())
    }

    /// Waits for a report or the alarm, and returns the latest count.
    fn listen(&self) -> io::Result<u64> {
        // A thread that waits in `read` is also woken whenever the other side takes a message.
        let mut watched = [
            PollFd::new(&self.reports, PollFlags::IN),
            PollFd::new(&self.alarm, PollFlags::IN),
        ];
        match poll(&mut watched, None) {
            Err(Errno::INTR) => return Ok(self.count()),
            polled => polled?,
        };
        let [has_report, has_alarm] = watched.map(|one| !one.revents().is_empty());
        if has_alarm {
            rustix::io::read(&self.alarm, &mut [0; 8])?;
        }
        if !has_report {
            return Ok(self.count());
        }
        let (mut counts, mut filled) = ([0; 1024], 0);
        loop {
            match (&self.reports).read(&mut counts[filled..]) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                read => filled += read?,
            }
            if let ([.., last], []) = counts[..filled].as_chunks() {
                return Ok(u64::from_le_bytes(*last));
            }
        }
    }

    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

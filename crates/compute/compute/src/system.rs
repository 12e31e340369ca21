//! What the operating system gives: the time of day, and random bytes.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use crate::ended::{Ended, broken};

/// By how much the volume's time is ahead of this host's wall clock. It is zero on a single host.
static CLOCK_OFFSET_US: AtomicI64 = AtomicI64::new(0);

/// The volume's time, in microseconds since 1970. A writer learns it from the storage nodes, and a reader from the writer.
pub fn now_us() -> i64 {
    wall_clock_us().saturating_add(clock_offset_us())
}

pub(crate) fn clock_offset_us() -> i64 {
    CLOCK_OFFSET_US.load(Ordering::Relaxed)
}

pub(crate) fn set_clock_offset_us(offset_us: i64) {
    CLOCK_OFFSET_US.store(offset_us, Ordering::Relaxed);
}

/// This host's own time.
pub(crate) fn wall_clock_us() -> i64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    since.map_or(0, |since| i64::try_from(since.as_micros()).unwrap_or(i64::MAX))
}

/// Bytes that nobody can guess.
pub fn random_bytes<const COUNT: usize>() -> Result<[u8; COUNT], Ended> {
    let mut bytes = [0; COUNT];
    getrandom::fill(&mut bytes).map_err(|error| broken("random bytes", &error))?;
    Ok(bytes)
}

/// Takes a lock whose critical sections leave what it guards whole.
pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

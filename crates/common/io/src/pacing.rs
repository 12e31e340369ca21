//! Long writes that share a disk with commits.
//!
//! A file that is synced only at its end reaches the device all at once, and a journal write then waits behind all of it. Long files are
//! therefore synced in steps. A thread that yields takes short steps, and rests after each in proportion to the time that the device needed.

use std::cell::Cell;
use std::ops::Range;
use std::time::{Duration, Instant};

/// The step of a thread that yields. A disk with 100 MB/s needs 10 ms for it.
const SHORT_STEP_BYTES: u64 = 1 << 20;
const STEP_BYTES: u64 = 8 << 20;
/// A rest takes this many times as long as its step, which leaves two thirds of the disk's time to others.
const REST_FACTOR: u32 = 2;
const REST_MAX: Duration = Duration::from_millis(50);

thread_local! {
    static YIELDS: Cell<bool> = const { Cell::new(false) };
}

/// Sets whether the calling thread's long writes to a [`RealDisk`](crate::RealDisk) leave most of the disk's time to others.
pub fn yield_disk(yields: bool) {
    YIELDS.set(yields);
}

/// Whether a write of these bytes of a file completes a step.
pub(crate) fn completes_step(written: Range<u64>) -> bool {
    let step_bytes = if YIELDS.get() { SHORT_STEP_BYTES } else { STEP_BYTES };
    written.start / step_bytes < written.end / step_bytes
}

/// Runs a step that waits for the device, and then rests if the thread yields.
pub(crate) fn paced<T>(step: impl FnOnce() -> T) -> T {
    let began = Instant::now();
    let outcome = step();
    if YIELDS.get() {
        std::thread::sleep(REST_MAX.min(REST_FACTOR * began.elapsed()));
    }
    outcome
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_synced_once_for_each_step() {
        for (yields, expected) in [(true, 28), (false, 3)] {
            yield_disk(yields);
            let writes = (0..100).map(|number| number * 300_000..(number + 1) * 300_000);
            assert_eq!(writes.filter(|write| completes_step(write.clone())).count(), expected);
        }
    }
}

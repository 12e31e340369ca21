//! The end of a writer's read lease, in the form that its database server reads from shared memory.
//!
//! The instance process writes the deadline at the start of a file, which the engine's library maps. The library reads the clock
//! itself, so the lease also ends while the instance process is frozen or the host is suspended.
//!
//! Invariant: a deadline that is only partly written counts as expired.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// The variable of the server's environment that names the file.
pub const VARIABLE: &str = "BOREALIS_READ_LEASE";
/// The deadline of a server that needs no lease: a reader, or any server on a single host.
pub const UNLIMITED: Duration = Duration::from_nanos(u64::MAX);
/// How often a statement that waits for the lease reads the deadline again.
pub const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The mapped start of the file: the deadline in nanoseconds, and a check value. Any bytes are a valid instance.
#[repr(transparent)]
pub struct Deadline([AtomicU64; 2]);

/// The whole mapped file. Any bytes are a valid instance.
#[repr(C)]
pub struct Permits {
    /// Until when the server may answer.
    pub deadline: Deadline,
    _epoch_and_volume: [AtomicU64; 3],
    /// It is not zero while the volume is full.
    pub is_full: AtomicU64,
    /// It is not zero while a global database has an RPO, which may hold commits for a long time.
    pub has_rpo: AtomicU64,
}

impl Deadline {
    /// The bytes for a deadline on the clock of [`now`].
    pub fn encode(deadline: Duration) -> [[u8; 8]; 2] {
        let nanoseconds = deadline.min(UNLIMITED).as_nanos() as u64;
        [nanoseconds, check_value(nanoseconds)].map(u64::to_ne_bytes)
    }

    /// Whether the server may answer a read that it has already received.
    #[inline]
    pub fn is_ahead(&self) -> bool {
        let nanoseconds = self.0[0].load(Ordering::Acquire);
        self.0[1].load(Ordering::Acquire) == check_value(nanoseconds)
            && (nanoseconds == u64::MAX || now() < Duration::from_nanos(nanoseconds))
    }
}

/// The time since the host booted, including any time for which it was suspended.
pub fn now() -> Duration {
    let time = clock_gettime(ClockId::Boottime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

#[inline]
fn check_value(nanoseconds: u64) -> u64 {
    nanoseconds.wrapping_mul(0x9E37_79B9_7F4A_7C15)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_ahead(bytes: [[u8; 8]; 2]) -> bool {
        Deadline(bytes.map(u64::from_ne_bytes).map(AtomicU64::new)).is_ahead()
    }

    #[test]
    fn only_a_whole_deadline_in_the_future_permits_reads() {
        let [past, future] = [now(), now() + Duration::from_secs(3600)].map(Deadline::encode);
        assert!(is_ahead(future) && is_ahead(Deadline::encode(UNLIMITED)));
        assert!(!is_ahead(past) && !is_ahead([[0; 8]; 2]));
        assert!(!is_ahead([future[0], past[1]]));
    }
}

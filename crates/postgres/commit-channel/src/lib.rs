//! What PostgreSQL's backends and their instance process exchange for each commit.
//!
//! The channel consists of three unnamed files, which the instance process creates for each server:
//!
//! - A process that has flushed WAL writes a *notice* with the flushed position into the first pipe.
//! - The instance process writes the [`Acknowledged`] positions into a file that the server maps.
//! - It then writes a byte into the second pipe, which wakes one waiting backend.
//!
//! No side ever blocks on a full pipe. The walsender carries the same positions in both directions several times a second, so a lost
//! notice or wake-up only delays a commit.
//!
//! Invariant: a position that is only partly written is never used.

use std::sync::atomic::{AtomicU64, Ordering};

use units::Lsn;

/// The variable of the server's environment that names the pipe for notices.
pub const NOTICES_VARIABLE: &str = "BOREALIS_FLUSH_NOTICES";
/// The variable that names the file with the acknowledged positions.
pub const ACKNOWLEDGED_VARIABLE: &str = "BOREALIS_ACKNOWLEDGED";
/// The variable that names the pipe for wake-ups.
pub const WAKE_UPS_VARIABLE: &str = "BOREALIS_COMMIT_WAKE_UPS";

/// Encodes a notice. A pipe accepts a write of this size as a whole or not at all.
pub fn notice(flushed: Lsn) -> [u8; 8] {
    flushed.raw().to_ne_bytes()
}

/// The highest position among these notices. Concurrent processes may write them out of order.
pub fn highest_notice(notices: &[u8]) -> Option<Lsn> {
    let positions = notices.as_chunks().0.iter().copied().map(u64::from_ne_bytes);
    positions.max().map(Lsn::from_raw)
}

/// The mapped file. Any bytes are a valid instance, and zeros acknowledge nothing.
#[repr(C)]
pub struct Acknowledged {
    /// Commits up to here may be shown and reported.
    pub durable: CheckedLsn,
    /// The same for commits with `synchronous_commit = remote_apply`.
    pub applied: CheckedLsn,
}

impl Acknowledged {
    /// The contents of the file.
    pub fn encode(durable: Lsn, applied: Lsn) -> [[u8; 8]; 4] {
        let (durable, applied) = (durable.raw(), applied.raw());
        [durable, check_value(durable), applied, check_value(applied)].map(u64::to_ne_bytes)
    }
}

/// A position with a check value, because `pwrite` need not store a word atomically.
#[repr(transparent)]
pub struct CheckedLsn([AtomicU64; 2]);

impl CheckedLsn {
    /// Reads the position. If the kernel is copying a new one, this waits for it.
    #[inline]
    pub fn load(&self) -> Lsn {
        loop {
            match self.try_load() {
                Some(lsn) => return lsn,
                None => std::thread::yield_now(),
            }
        }
    }

    #[inline]
    fn try_load(&self) -> Option<Lsn> {
        let raw = self.0[0].load(Ordering::Acquire);
        (self.0[1].load(Ordering::Acquire) == check_value(raw)).then_some(Lsn::from_raw(raw))
    }
}

/// Every byte of the result depends on every byte of the position, and zero gives zero.
#[inline]
fn check_value(raw: u64) -> u64 {
    let product = u128::from(raw) * 0x9E37_79B9_7F4A_7C15;
    (product >> 64) as u64 ^ product as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_mixture_of_two_positions_reads_as_a_third() {
        for pair in [[0, 0x0100_0028], [0x01FF_FFF8, 0x0200_0028], [0xFFFF_FFF0, 1 << 32]] {
            let pair = pair.map(Lsn::from_raw);
            let encoded = pair.map(|lsn| Acknowledged::encode(lsn, Lsn::ZERO));
            let read = |new_bytes: usize| {
                let word =
                    |word: usize| std::array::from_fn(|at| encoded[(new_bytes >> (8 * word + at)) & 1][word][at]);
                CheckedLsn([0, 1].map(word).map(u64::from_ne_bytes).map(AtomicU64::new)).try_load()
            };
            assert_eq!([read(0), read(0xFFFF)], pair.map(Some));
            assert!((0..0xFFFF).filter_map(read).all(|lsn| pair.contains(&lsn)));
        }
    }

    #[test]
    fn the_highest_whole_notice_counts() {
        let notices = [20, 30, 10, 40].map(Lsn::from_raw).map(notice).concat();
        assert_eq!(highest_notice(&notices[..31]), Some(Lsn::from_raw(30)));
        assert_eq!(highest_notice(&notices[..7]), None);
    }
}

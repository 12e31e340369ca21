//! Adaptive group commit: how long the writer waits between the end of one flush and the start of the next.
//!
//! A small flush costs the same messages and syncs for one commit as for ten. While other transactions wait for the CPUs or for the
//! storage nodes, a delay therefore raises the throughput. It grows for as long as they do and flushes *overlap* with commits, which means
//! that more log arrives while a flush is in flight. No flush overlaps if there is one client, if the committers hold the locks that
//! all others need, or if the delay is so long that every client waits.
//!
//! Invariant: the delay never exceeds its limit, and it decides only when a flush is cut, never what is durable.

use std::time::Duration;

use units::Lsn;

/// The delay is adjusted this often. The kernel reports idle time in hundredths of a second.
const PERIOD: Duration = Duration::from_millis(100);
/// The size of an adjustment, which is the resolution of the instance's timers.
const STEP: Duration = Duration::from_millis(1);
/// The delay grows while the CPUs are idle for at most this share of their time,
const BUSY_IDLE_PERCENT_MAX: u64 = 2;
/// or so many page reads are under way,
const BUSY_READS_MIN: usize = 8;
/// and at least this share of the flushes overlap.
const OVERLAP_PERCENT_MIN: u64 = 40;
/// After so many flushes in a row without an overlap, none is delayed until the next overlap.
const SERIAL_FLUSHES_MAX: u32 = 4;
/// Flushes of this mean size gain nothing from more commits.
const GROUP_BYTES_MAX: u64 = 128 << 10;

/// See the module.
#[derive(Debug)]
pub struct CommitDelay {
    delay: Duration,
    delay_max: Duration,
    /// The flushes since the last one that overlapped.
    serial_count: u32,
    period: Period,
}

/// What competes with the flushes.
#[derive(Clone, Copy, Default, Debug)]
pub struct Pressure {
    /// The idle time of the instance's CPUs since the previous measurement.
    pub idle_percent: u64,
    /// The requests for pages that the storage nodes have not answered yet.
    pub reads_count: usize,
}

/// What has happened since the last adjustment.
#[derive(Default, Debug)]
struct Period {
    began_at: Duration,
    durable_before: Lsn,
    flushes_count: u64,
    overlaps_count: u64,
}

impl CommitDelay {
    /// Starts without a delay. With a limit of zero there never is one.
    pub fn new(delay_max: Duration) -> CommitDelay {
        CommitDelay {
            delay: Duration::ZERO,
            delay_max,
            serial_count: 0,
            period: Period::default(),
        }
    }

    /// Records that a flush has become durable and has made room for the next, and returns how long that one waits.
    ///
    /// `measure` is called at most once in a period.
    pub fn after_flush(
        &mut self,
        now: Duration,
        durable: Lsn,
        has_overlapped: bool,
        measure: impl FnOnce() -> Pressure,
    ) -> Duration {
        self.serial_count = if has_overlapped {
            0
        } else {
            self.serial_count.saturating_add(1)
        };
        self.period.flushes_count += 1;
        self.period.overlaps_count += u64::from(has_overlapped);
        if self.period.began_at + PERIOD <= now {
            self.delay = self.adjusted(now, durable, measure).min(self.delay_max);
            self.period = Period {
                began_at: now,
                durable_before: durable,
                ..Period::default()
            };
        }
        assert!(self.delay <= self.delay_max, "the delay is bounded");
        if self.serial_count < SERIAL_FLUSHES_MAX {
            self.delay
        } else {
            Duration::ZERO
        }
    }

    fn adjusted(&self, now: Duration, durable: Lsn, measure: impl FnOnce() -> Pressure) -> Duration {
        let period = &self.period;
        let has_paused = period.began_at + 3 * PERIOD <= now;
        if has_paused || period.overlaps_count == 0 {
            return Duration::ZERO;
        }
        let bytes = durable.raw().saturating_sub(period.durable_before.raw());
        let pressure = measure();
        let is_worthwhile = (pressure.idle_percent <= BUSY_IDLE_PERCENT_MAX || BUSY_READS_MIN <= pressure.reads_count)
            && OVERLAP_PERCENT_MIN * period.flushes_count <= 100 * period.overlaps_count
            && bytes < GROUP_BYTES_MAX * period.flushes_count;
        if is_worthwhile {
            self.delay + STEP
        } else {
            self.delay.saturating_sub(STEP)
        }
    }
}

//! Whether the machine has CPU time for another job.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};

/// The period over which idle time is measured. A job that has just started shows its demand within it.
const PERIOD: Duration = Duration::from_secs(1);
/// Another job starts if this share of all CPU time was idle.
const IDLE_PERCENT_MIN: u64 = 12;

/// The kernel's counts of clock ticks at the beginning of a period.
pub struct Load {
    since: Instant,
    idle_ticks: u64,
    all_ticks: u64,
}

impl Load {
    pub fn now() -> Result<Load> {
        let text = std::fs::read_to_string("/proc/stat").context("read /proc/stat")?;
        // The columns are user, nice, system, idle, iowait, irq, softirq and steal. A machine that waits for its disk has no room.
        let ticks: Vec<u64> = text
            .split_whitespace()
            .skip(1)
            .take(8)
            .map(str::parse)
            .collect::<Result<_, _>>()?;
        Ok(Load {
            since: Instant::now(),
            idle_ticks: ticks[3],
            all_ticks: ticks.iter().sum(),
        })
    }

    /// True at most once in a period.
    pub fn has_room(&mut self) -> Result<bool> {
        if self.since.elapsed() < PERIOD {
            return Ok(false);
        }
        let before = std::mem::replace(self, Load::now()?);
        let idle_ticks = self.idle_ticks.saturating_sub(before.idle_ticks);
        Ok(IDLE_PERCENT_MIN * self.all_ticks.saturating_sub(before.all_ticks) <= 100 * idle_ticks)
    }
}

//! The capacity that one serverless instance wants: more at once, less slowly, and no change for noise.
//!
//! The working set cannot be measured directly. Full caches that keep missing show that it is larger than they are. The policy
//! tries a smaller size from time to time, and waits twice as long before the next attempt if the misses return.
//!
//! Invariants:
//! - The target is within the range.
//! - Unless the range changes, the target is never below what the load has needed within [`SCALE_DOWN_DELAY`].

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::time::Duration;

use control_api::scaling::{Acu, CapacityRange};

/// How often the load is sampled.
pub const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
/// How long the load has to stay lower before the capacity falls.
pub const SCALE_DOWN_DELAY: Duration = Duration::from_secs(60);
/// The capacity then falls by a quarter at this interval.
const SCALE_DOWN_INTERVAL: Duration = Duration::from_secs(15);
/// A load that lasts for fewer samples is noise.
const SUSTAINED_SAMPLES_COUNT: usize = 3;
/// For this long after an increase, one sample justifies another increase for the same reason. Other reasons do not count,
/// because resizing the caches takes CPU time itself.
const BURST_PERIOD: Duration = Duration::from_secs(1);

const CPU_UTILIZATION_TARGET: f64 = 0.7;
/// A server that uses this part of its CPU limit is throttled. Its demand is then unknown.
const THROTTLED_UTILIZATION: f64 = 0.85;
const THROTTLED_DEMAND_FACTOR: f64 = 3.0;
/// A server that uses fewer CPUs has no working set.
const IDLE_CPUS_MAX: f64 = 0.02;
/// The capacity that each backend accounts for.
const BACKEND_BYTES: u64 = 32 << 20;
/// Reading this much from storage shows that full caches are too small.
const MISSED_BYTES_PER_SECOND_MIN: f64 = (1 << 20) as f64;
/// The longest time between two attempts to serve a busy instance with smaller caches.
const WORKING_SET_HOLD_MAX: Duration = Duration::from_secs(3600);

/// One sample of a running server.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// The capacity for which its memory is sized.
    pub capacity: Acu,
    /// The CPUs that it has kept busy.
    pub busy_cpus: f64,
    /// The CPUs that it was allowed to use, if that is fewer than its host has.
    pub cpu_limit: Option<f64>,
    /// See [`cpus_per_acu`](crate::cpu::cpus_per_acu).
    pub cpus_per_acu: f64,
    /// Its processes or threads that serve clients.
    pub backends: u64,
    /// The data that its caches can hold.
    pub cacheable_bytes: u64,
    /// The data that they hold.
    pub cached_bytes: u64,
    /// How fast it reads from storage.
    pub missed_bytes_per_second: f64,
}

/// What determines a target.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Driver {
    /// The load needs less, and the target is falling.
    ScalingDown,
    /// The number of backends.
    Connections,
    /// The CPU usage.
    Cpu,
    /// The data in use.
    WorkingSet,
    /// The minimum of the range.
    Minimum,
}

/// The policy's state for one instance.
#[derive(Clone, Debug)]
pub struct Scaler {
    range: CapacityRange,
    target: Acu,
    /// The last samples, the oldest first.
    samples: VecDeque<Load>,
    /// The recent needs that no later one has reached, the greatest and oldest first.
    peaks: VecDeque<Peak>,
    working_set: Option<WorkingSet>,
    /// The reason for the last increase, and its time.
    increase: Option<(Driver, Duration)>,
    next_decrease_at: Duration,
}

#[derive(Clone, Copy, Debug)]
struct Peak {
    acu: Acu,
    driver: Driver,
    at: Duration,
}

/// The last evidence of caches that were too small.
#[derive(Clone, Copy, Debug)]
struct WorkingSet {
    too_small: Load,
    seen_at: Duration,
    hold: Duration,
}

impl Scaler {
    /// Begins at the minimum.
    pub fn new(range: CapacityRange) -> Scaler {
        Scaler {
            range,
            target: range.min_acu,
            samples: VecDeque::new(),
            peaks: VecDeque::new(),
            working_set: None,
            increase: None,
            next_decrease_at: Duration::ZERO,
        }
    }

    /// The range.
    pub fn range(&self) -> CapacityRange {
        self.range
    }

    /// The capacity that the instance wants.
    pub fn target(&self) -> Acu {
        self.target
    }

    /// Why it wants that.
    pub fn driver(&self) -> Driver {
        match self.peaks.front() {
            _ if self.target == self.range.min_acu => Driver::Minimum,
            Some(peak) if self.target <= peak.acu => peak.driver,
            _ => Driver::ScalingDown,
        }
    }

    /// A new range applies at once.
    pub fn set_range(&mut self, range: CapacityRange) {
        (self.range, self.target) = (range, self.target.clamp(range.min_acu, range.max_acu));
        self.check();
    }

    /// Keeps at least a size that the instance has for another reason, until its own load is known.
    pub fn inherit(&mut self, acu: Acu, now: Duration) {
        self.target = acu.clamp(self.target, self.range.max_acu);
        self.next_decrease_at = now + SCALE_DOWN_DELAY;
        self.check();
    }

    /// Takes the next sample. `now` is of any monotonic clock.
    pub fn observe(&mut self, load: Load, now: Duration) {
        if self.samples.len() == SUSTAINED_SAMPLES_COUNT {
            self.samples.pop_front();
        }
        self.samples.push_back(load);
        if self.samples.len() < SUSTAINED_SAMPLES_COUNT {
            return;
        }
        if self.samples.iter().all(Load::lacks_cache) {
            self.note_lack_of_cache(load, now);
        }
        let (acu, driver) = self.need(now);
        self.peaks
            .retain(|peak| acu < peak.acu && now < peak.at + SCALE_DOWN_DELAY);
        self.peaks.push_back(Peak { acu, driver, at: now });

        let peak = self.peaks[0].acu.clamp(self.range.min_acu, self.range.max_acu);
        if self.target < peak {
            (self.target, self.increase) = (peak, Some((self.peaks[0].driver, now)));
        } else if peak < self.target && self.next_decrease_at <= now {
            self.target = peak.max(Acu::from_steps(self.target.steps() * 3 / 4));
            self.next_decrease_at = now + SCALE_DOWN_INTERVAL;
        }
        self.check();
    }

    fn need(&self, now: Duration) -> (Acu, Driver) {
        let burst = self.increase.filter(|(_, at)| now < *at + BURST_PERIOD);
        let sustained = |need: fn(&Load) -> Acu, driver| {
            let is_burst = burst.is_some_and(|(reason, _)| reason == driver);
            let count = if is_burst { 1 } else { SUSTAINED_SAMPLES_COUNT };
            let needs = self.samples.iter().rev().take(count).map(need);
            (needs.min().unwrap_or_default(), driver)
        };
        let is_busy = self
            .samples
            .iter()
            .all(|load| IDLE_CPUS_MAX < load.busy_cpus || load.lacks_cache());
        let working_set = self.working_set.filter(|set| is_busy && now < set.seen_at + set.hold);
        sustained(Load::need_for_cpu, Driver::Cpu)
            .max(sustained(Load::need_for_backends, Driver::Connections))
            .max((working_set.map_or(Acu::ZERO, WorkingSet::need), Driver::WorkingSet))
    }

    fn note_lack_of_cache(&mut self, load: Load, now: Duration) {
        let hold = match self
            .working_set
            .filter(|set| now < set.seen_at + 2 * WORKING_SET_HOLD_MAX)
        {
            Some(set) if set.is_limited_by_settings(&load) => return,
            Some(set) if set.seen_at + set.hold <= now => WORKING_SET_HOLD_MAX.min(2 * set.hold),
            Some(set) => set.hold,
            None => SCALE_DOWN_DELAY,
        };
        self.working_set = Some(WorkingSet {
            too_small: load,
            seen_at: now,
            hold,
        });
    }

    fn check(&self) {
        assert!(self.range.min_acu <= self.target);
        assert!(self.target <= self.range.max_acu);
        assert!(self.peaks.iter().is_sorted_by(|earlier, later| later.acu < earlier.acu));
    }
}

impl WorkingSet {
    fn need(self) -> Acu {
        Acu::from_steps(self.too_small.capacity.steps().saturating_mul(3).div_ceil(2))
    }

    /// Whether more capacity has not made the caches larger.
    fn is_limited_by_settings(&self, load: &Load) -> bool {
        self.need() <= load.capacity && load.cacheable_bytes <= self.too_small.cacheable_bytes
    }
}

impl Load {
    fn need_for_cpu(&self) -> Acu {
        let demand = match self.cpu_limit {
            Some(limit) if THROTTLED_UTILIZATION * limit <= self.busy_cpus => THROTTLED_DEMAND_FACTOR * limit,
            _ => self.busy_cpus,
        };
        let cpus_per_step = self.cpus_per_acu * f64::from(Acu::MIN);
        Acu::from_steps((demand / CPU_UTILIZATION_TARGET / cpus_per_step).ceil() as u32)
    }

    fn need_for_backends(&self) -> Acu {
        Acu::covering(self.backends.saturating_mul(BACKEND_BYTES))
    }

    fn lacks_cache(&self) -> bool {
        self.cacheable_bytes / 4 * 3 <= self.cached_bytes && MISSED_BYTES_PER_SECOND_MIN <= self.missed_bytes_per_second
    }
}

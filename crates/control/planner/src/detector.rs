//! The failure detector: decides from periodic observations whether a daemon that is still alive has failed.
//!
//! Invariants:
//! - Silence alone is never a failure. A process that waits for a CPU or a disk is slow, and its successor would be, too.
//! - The detector reads no clock. Each observation counts as one [`INTERVAL`], so time in which the agent itself did not run, as on
//!   a suspended host, does not count.

use std::time::Duration;

use crate::state::{DaemonKind, Desired};

/// The minimum time between two observations.
pub const INTERVAL: Duration = Duration::from_millis(500);
/// A sleeping instance may be waiting for something that will happen, so it gets this multiple of the failure timeout.
const DEADLOCK_FACTOR: u32 = 5;
/// A running instance may use this multiple of the failure timeout in CPU time before it has to answer.
const SPIN_FACTOR: u32 = 15;
/// Daemons without a standby get this multiple of the failure timeout: restarting the proxy disconnects clients.
const NO_STANDBY_FACTOR: u32 = 5;
/// An instance that is silent for this long is reported as unresponsive, whatever the cause.
const SILENCE_REPORTED: Duration = Duration::from_secs(2);

/// What the agent sees of one daemon at one moment.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Observation {
    /// Nothing speaks against it.
    #[default]
    Healthy,
    /// A signal or a debugger holds one of its essential processes.
    Frozen {
        /// That process.
        pid: u32,
        /// The CPU time that it has used so far.
        cpu_time: Duration,
    },
    /// It was available, and has not answered the last health check.
    Silent {
        /// None of its threads waits for a CPU or a disk.
        is_asleep: bool,
        /// The CPU time that it has used so far.
        cpu_time: Duration,
    },
}

/// How a daemon has failed, in the order of the metric's labels.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Failure {
    /// A signal or a debugger holds it.
    Frozen,
    /// It sleeps although a health check is waiting for it.
    Deadlocked,
    /// It uses the CPU without returning to its event loop.
    Spinning,
}

/// The evidence against one process of a daemon.
#[derive(Debug, Default)]
pub struct Detector {
    last: Observation,
    /// How long `last` has been unchanged, which means that the process has not run.
    unchanged: Duration,
    /// How long the current silence has lasted, and the CPU time used during it.
    silence: Duration,
    silent_cpu_time: Duration,
}

/// Whether the daemon is watched. A daemon that is stopped or paused on request has not failed, and a shutdown has its own timeout.
pub fn is_watched(desired: &Desired, name: &str) -> bool {
    desired.is_active(name) && !desired.mode.is_stopping()
}

/// The failure timeout for this kind of daemon, given the configured one. `None` means that it is never killed.
pub fn timeout_for(kind: DaemonKind, configured: Duration) -> Option<Duration> {
    match kind {
        DaemonKind::Instance => Some(configured),
        DaemonKind::Control | DaemonKind::Proxy | DaemonKind::Backup | DaemonKind::Gateway | DaemonKind::Api => {
            Some(configured.saturating_mul(NO_STANDBY_FACTOR))
        }
        // The quorum tolerates a silent node, and `--replace-after` decides when its segments are rebuilt.
        DaemonKind::Storage => None,
    }
}

impl Detector {
    /// Adds the next observation.
    pub fn observe(&mut self, observation: Observation) {
        let previous = std::mem::replace(&mut self.last, observation);
        self.unchanged = if previous == observation {
            self.unchanged + INTERVAL
        } else {
            Duration::ZERO
        };
        match (previous, observation) {
            (Observation::Silent { cpu_time: before, .. }, Observation::Silent { cpu_time, .. }) => {
                self.silence += INTERVAL;
                // A hypervisor may charge the time for which it suspended the host to the thread that was running.
                self.silent_cpu_time += cpu_time.saturating_sub(before).min(INTERVAL);
            }
            _ => (self.silence, self.silent_cpu_time) = (Duration::ZERO, Duration::ZERO),
        }
        self.check();
    }

    /// The verdict under this failure timeout.
    pub fn failure(&self, timeout: Duration) -> Option<Failure> {
        match self.last {
            Observation::Frozen { .. } if timeout <= self.unchanged => Some(Failure::Frozen),
            Observation::Silent { is_asleep: true, .. } if timeout <= self.unchanged / DEADLOCK_FACTOR => {
                Some(Failure::Deadlocked)
            }
            Observation::Silent { .. } if timeout <= self.silent_cpu_time / SPIN_FACTOR => Some(Failure::Spinning),
            _ => None,
        }
    }

    /// Whether operators should be told, even if the daemon may still recover.
    pub fn is_unresponsive(&self) -> bool {
        self.failure(INTERVAL).is_some() || SILENCE_REPORTED <= self.silence
    }

    fn check(&self) {
        assert!(self.silent_cpu_time <= self.silence);
        assert!(self.silence.is_zero() || matches!(self.last, Observation::Silent { .. }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(2);

    fn frozen(pid: u32, cpu_ms: u64) -> Observation {
        Observation::Frozen {
            pid,
            cpu_time: Duration::from_millis(cpu_ms),
        }
    }

    fn silent(is_asleep: bool, cpu_ms: u64) -> Observation {
        Observation::Silent {
            is_asleep,
            cpu_time: Duration::from_millis(cpu_ms),
        }
    }

    /// The first verdict within ten minutes, with the index of the observation that led to it.
    fn verdict(observation: impl Fn(u64) -> Observation) -> Option<(u64, Failure)> {
        let mut detector = Detector::default();
        (0..1200).find_map(|index| {
            detector.observe(observation(index));
            Some((index, detector.failure(TIMEOUT)?))
        })
    }

    #[test]
    fn each_failure_is_declared_at_its_limit() {
        assert_eq!(verdict(|_| Observation::Healthy), None);
        assert_eq!(verdict(|_| frozen(1, 7)), Some((4, Failure::Frozen)));
        assert_eq!(verdict(|_| silent(true, 7)), Some((20, Failure::Deadlocked)));
        assert_eq!(
            verdict(|index| silent(false, 500 * index)),
            Some((60, Failure::Spinning))
        );
    }

    #[test]
    fn a_slow_process_has_not_failed() {
        assert_eq!(verdict(|_| silent(false, 7)), None, "it waits for a disk or a CPU");
        assert_eq!(verdict(|index| silent(false, 10 * index)), None, "it gets 2% of a CPU");
        assert_eq!(
            verdict(|index| silent(true, index)),
            None,
            "it runs between observations"
        );
        assert_eq!(
            verdict(|index| frozen(1, index)),
            None,
            "it is traced or throttled with signals"
        );
    }

    #[test]
    fn a_suspended_host_is_no_failure() {
        assert_eq!(verdict(|index| silent(false, 3_600_000 * index.min(1))), None);
    }

    #[test]
    fn evidence_does_not_add_up_across_recoveries_or_processes() {
        let recovering = |index, period, otherwise| {
            if index % period == 0 {
                Observation::Healthy
            } else {
                otherwise
            }
        };
        assert_eq!(verdict(|index| recovering(index, 5, frozen(1, 7))), None);
        assert_eq!(verdict(|index| recovering(index, 60, silent(false, 500 * index))), None);
        assert_eq!(verdict(|index| frozen(index as u32 / 4, 7)), None);
    }

    #[test]
    fn a_slow_process_is_reported_until_it_answers() {
        let mut detector = Detector::default();
        for _ in 0..5 {
            assert!(!detector.is_unresponsive());
            detector.observe(silent(false, 7));
        }
        assert!(detector.is_unresponsive());
        detector.observe(Observation::Healthy);
        assert!(!detector.is_unresponsive());
    }
}

//! Decides when the writer of another host is replaced although it may still hold its lease, because it does not serve clients.
//!
//! Each agent samples a suspect writer, and adds up the time for which it shows a [`Symptom`]. The hosts then take the same turns as
//! after [silence](crate::silence).
//!
//! Invariants:
//! - Only log that is not durable yet counts as a stall. An idle writer, a long transaction and a wait for the RPO have none.
//! - Time counts only while this host could do better.
//! - A writer is unreachable only if a majority of all hosts find it so. These reach its successor, which therefore stays.
//! - For a symptom that may follow the writer to any host, each host takes over once, until some writer has worked for a while.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::failover::Cause;
use crate::hosts::Placement;
use crate::silence::take_over;

/// How long a writer has for its status, and the most time for which one sample stands.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// A disk that has not completed a synced write in this time is slow.
pub const DISK_LATENCY_MAX: Duration = Duration::from_secs(2);
/// How long a host is avoided after its last failure, and how long a writer has to work to end an incident.
pub const PROBATION: Duration = Duration::from_secs(30);
const STALL_MIN: Duration = Duration::from_secs(1);
const FAILED_STARTS_MIN: u32 = 3;
/// Evidence expires over this time, and not at once, because a lossy link works intermittently.
const EVIDENCE_LIFETIME: Duration = Duration::from_secs(6);

/// The state of the disk that has a host's directory.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Disk {
    /// It completes synced writes in time.
    #[default]
    Working,
    /// It exceeds [`DISK_LATENCY_MAX`].
    Slow,
    /// It returns errors, or is full.
    Failed,
}

/// What a writer says about itself.
#[derive(Clone, Copy, Default, Debug)]
pub struct WriterStatus {
    /// Its server accepts clients.
    pub is_available: bool,
    /// How long no commit could complete.
    pub stalled_for: Duration,
    /// Its consecutive failures to start a server, apart from those without a quorum.
    pub failed_starts_count: u32,
    /// The end of its durable log.
    pub durable: u64,
}

/// One observation of a writer from another host.
#[derive(Clone, Copy, Default, Debug)]
pub struct Sample {
    /// Its answer, if that came in time.
    pub status: Option<WriterStatus>,
    /// Its agent does not answer.
    pub is_agent_silent: bool,
    /// Its agent reports that it cannot reach this host.
    pub is_one_way: bool,
    /// The disk of its host.
    pub disk: Disk,
    /// Its process keeps exiting.
    pub is_failing: bool,
    /// The proxy of its host keeps exiting.
    pub is_proxy_failing: bool,
}

/// Why a writer does not serve clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe them")]
pub enum Symptom {
    #[error("the disk of its host has failed or is full")]
    DiskFailed,
    #[error("the disk of its host does not respond")]
    DiskSlow,
    #[error("most hosts cannot reach it")]
    Unreachable,
    #[error("it or the proxy of its host cannot start")]
    CannotStart,
    #[error("it cannot commit, although the volume has a write quorum")]
    Stalled,
}

/// One host's judgment of a cluster's writer.
#[derive(Clone, Default, Debug)]
pub struct Watch {
    /// The latest symptom, for as long as there is evidence.
    symptom: Option<Symptom>,
    /// From 0 to 1, at which the writer is due to be replaced.
    evidence: f64,
    due_since: Option<Duration>,
    sampled_at: Duration,
    durable: u64,
    troubled_at: Duration,
    /// This host has had its attempt in the present incident.
    has_tried: bool,
}

impl WriterStatus {
    /// Whether the other hosts should examine this writer.
    pub fn is_troubled(&self) -> bool {
        STALL_MIN <= self.stalled_for || FAILED_STARTS_MIN <= self.failed_starts_count
    }
}

impl Symptom {
    /// Whether its cause may be the volume or the settings. It counts only while this host reaches a write quorum.
    pub fn may_follow_writer(self) -> bool {
        matches!(self, Symptom::CannotStart | Symptom::Stalled)
    }

    fn timeout(self) -> Duration {
        Duration::from_secs(match self {
            Symptom::DiskFailed => 1,
            Symptom::DiskSlow | Symptom::Unreachable | Symptom::CannotStart => 3,
            // Overloaded storage nodes look the same for a while.
            Symptom::Stalled => 30,
        })
    }
}

impl Watch {
    /// The symptom that a sample shows.
    pub fn diagnose(&mut self, sample: Sample) -> Option<Symptom> {
        let status = sample.status.unwrap_or_default();
        let has_advanced = self.durable < status.durable;
        self.durable = sample.status.map_or(self.durable, |status| status.durable);
        let is_stalled = STALL_MIN <= status.stalled_for;
        let keeps_failing = sample.is_failing || FAILED_STARTS_MIN <= status.failed_starts_count;
        if sample.disk == Disk::Failed {
            Some(Symptom::DiskFailed)
        } else if sample.is_one_way || (sample.is_agent_silent && (sample.status.is_none() || is_stalled)) {
            Some(Symptom::Unreachable)
        } else if sample.disk == Disk::Slow && !has_advanced {
            Some(Symptom::DiskSlow)
        } else if sample.is_proxy_failing || (keeps_failing && !status.is_available) {
            Some(Symptom::CannotStart)
        } else {
            is_stalled.then_some(Symptom::Stalled)
        }
    }

    /// Records the outcome of a sample. Every writer is recorded regularly, even one that is on this host or is not suspect.
    pub fn record(&mut self, symptom: Option<Symptom>, could_do_better: bool, now: Duration) {
        // A longer interval is a pause of this agent.
        let elapsed = (now - std::mem::replace(&mut self.sampled_at, now)).min(ANSWER_TIMEOUT);
        let evidence = match symptom {
            _ if !could_do_better => 0.0,
            Some(symptom) => self.evidence + elapsed.div_duration_f64(symptom.timeout()),
            None => self.evidence - elapsed.div_duration_f64(EVIDENCE_LIFETIME),
        };
        self.evidence = evidence.clamp(0.0, 1.0);
        self.symptom = symptom.or(self.symptom).filter(|_| 0.0 < evidence);
        self.due_since = self
            .due_since
            .or((1.0 <= evidence).then_some(now))
            .filter(|_| self.suspicion().is_some());
        match symptom {
            Some(_) => self.troubled_at = now,
            None => self.has_tried &= now < self.troubled_at + PROBATION,
        }
    }

    /// The symptom for which there is considerable evidence.
    pub fn suspicion(&self) -> Option<Symptom> {
        self.symptom.filter(|_| 0.5 <= self.evidence)
    }

    /// The failover that the agent of `own` runs now. `seconders_count` other hosts reach this one, and find the writer unreachable.
    pub fn verdict(&self, placement: &Placement, own: &str, seconders_count: usize) -> Option<(Symptom, Cause)> {
        let symptom = self.symptom.filter(|_| 1.0 <= self.evidence)?;
        let is_permitted = match symptom {
            Symptom::Unreachable => placement.hosts.len() < 2 * (seconders_count + 1),
            _ => !(symptom.may_follow_writer() && self.has_tried),
        };
        let cause = take_over(placement, own, self.sampled_at - self.due_since?)?;
        is_permitted.then_some((symptom, cause))
    }

    /// The cluster has another writer. `own_reason` is the symptom for which this host has taken over, if it has.
    pub fn note_new_writer(&mut self, own_reason: Option<Symptom>) {
        (self.symptom, self.evidence, self.due_since) = (None, 0.0, None);
        self.has_tried |= own_reason.is_some_and(Symptom::may_follow_writer);
    }

    /// Whether this host has had its attempt in the present incident.
    pub fn has_tried(&self) -> bool {
        self.has_tried
    }
}

/// The time for which a host that has failed comes last as the next writer's host.
#[derive(Clone, Copy, Default, Debug)]
pub struct Probation {
    ends_at: Duration,
}

impl Probation {
    /// The host's disk has failed, or other hosts have replaced its writer.
    pub fn begin(&mut self, now: Duration) {
        self.ends_at = now + PROBATION;
    }

    /// The probation begins again unless the host's disk works and it is in contact with a majority.
    pub fn observe(&mut self, disk: Disk, is_connected: bool, now: Duration) {
        if disk == Disk::Failed || (self.is_running(now) && (disk == Disk::Slow || !is_connected)) {
            self.begin(now);
        }
    }

    /// Whether the host is avoided.
    pub fn is_running(&self, now: Duration) -> bool {
        now < self.ends_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::placement;

    const SECOND: Duration = Duration::from_secs(1);

    /// Takes a sample each second for a minute, and returns after how many of them the host with the reader takes over.
    fn takes_over_after(watch: &mut Watch, seconders_count: usize, sample: impl Fn(u64) -> Sample) -> Option<u64> {
        let placement = placement(&["a1", "b1", "c1"], &["a1", "b1"]);
        (1..=60).find(|second| {
            let symptom = watch.diagnose(sample(*second));
            watch.record(symptom, true, watch.sampled_at + SECOND);
            let verdict = watch.verdict(&placement, "b1", seconders_count);
            verdict
                .map(|(symptom, _)| watch.note_new_writer(Some(symptom)))
                .is_some()
        })
    }

    fn answering(durable: u64, stalled_for: Duration) -> Sample {
        let status = WriterStatus {
            is_available: true,
            stalled_for,
            durable,
            failed_starts_count: 0,
        };
        Sample {
            status: Some(status),
            ..Sample::default()
        }
    }

    #[test]
    fn a_writer_that_commits_survives_a_dead_agent_a_slow_disk_and_overload() {
        let after = |sample: fn(u64) -> Sample| takes_over_after(&mut Watch::default(), 1, sample);
        assert_eq!(
            after(|_| Sample {
                is_agent_silent: true,
                ..answering(1, Duration::ZERO)
            }),
            None
        );
        assert_eq!(
            after(|second| Sample {
                disk: Disk::Slow,
                ..answering(second, Duration::ZERO)
            }),
            None
        );
        assert_eq!(
            after(|second| answering(second / 8, Duration::from_secs(second % 8))),
            None
        );
        assert_eq!(
            after(|_| Sample {
                disk: Disk::Slow,
                ..answering(0, Duration::ZERO)
            }),
            Some(3)
        );
        assert!(after(|_| answering(1, SECOND)).is_some_and(|seconds| 30 <= seconds));
    }

    #[test]
    fn a_lossy_link_adds_up_and_needs_a_majority() {
        let lossy = |second| match second % 3 {
            0 => answering(second, Duration::ZERO),
            _ => Sample {
                is_agent_silent: true,
                ..Sample::default()
            },
        };
        assert_eq!(takes_over_after(&mut Watch::default(), 1, lossy), Some(5));
        assert_eq!(takes_over_after(&mut Watch::default(), 0, lossy), None);
    }

    #[test]
    fn a_host_tries_once_to_start_a_writer_that_starts_nowhere() {
        let (watch, failing) = (&mut Watch::default(), |_| Sample {
            is_failing: true,
            ..Sample::default()
        });
        assert_eq!(takes_over_after(watch, 0, failing), Some(3));
        assert_eq!(takes_over_after(watch, 0, failing), None);
        assert_eq!(takes_over_after(watch, 0, |_| answering(1, Duration::ZERO)), None);
        assert_eq!(takes_over_after(watch, 0, failing), Some(3));
    }

    #[test]
    fn a_probation_ends_only_after_a_period_without_a_fault() {
        let mut probation = Probation::default();
        probation.observe(Disk::Slow, false, SECOND);
        assert!(!probation.is_running(SECOND));
        probation.begin(SECOND);
        probation.observe(Disk::Working, false, PROBATION);
        probation.observe(Disk::Working, true, PROBATION + SECOND);
        assert!(probation.is_running(2 * PROBATION - SECOND) && !probation.is_running(2 * PROBATION));
    }
}

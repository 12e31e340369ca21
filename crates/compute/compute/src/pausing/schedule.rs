//! Decides when a cluster is inspected, paused and resumed. It has no clock: times are arguments.

use std::time::Duration;

use crate::activity::{Activity, Inspection};

/// The longest time between two inspections, and therefore the greatest age of the reported obstacles.
const INSPECTION_INTERVAL_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Phase {
    #[default]
    Awake,
    /// The idle time has passed. An inspection that holds new work has to confirm that.
    Idle,
    /// The servers are stopping, or have stopped.
    Paused,
    /// A client has needed a server since this time.
    Resuming(Duration),
}

#[derive(Debug, Default)]
pub(crate) struct Schedule {
    phase: Phase,
    /// The latest time at which a client may have been active.
    active_at: Duration,
    awake_until: Duration,
    inspected_at: Duration,
    has_obstacles: bool,
}

impl Schedule {
    pub(crate) fn phase(&self) -> Phase {
        self.phase
    }

    /// When the next inspection is due, and its kind. The cluster pauses `after` this idle time.
    pub(crate) fn next(&self, after: Duration) -> Option<(Duration, Inspection)> {
        let regular = self.inspected_at + after.min(INSPECTION_INTERVAL_MAX);
        match self.phase {
            Phase::Awake if self.has_obstacles => Some((regular, Inspection::Observe)),
            Phase::Awake => Some((regular.min(self.deadline(after)), Inspection::Observe)),
            Phase::Idle => Some((self.inspected_at, Inspection::Hold)),
            Phase::Paused | Phase::Resuming(_) => None,
        }
    }

    /// Takes the result of an inspection of all servers.
    pub(crate) fn note_inspection(&mut self, now: Duration, after: Duration, kind: Inspection, activity: &Activity) {
        self.active_at = self.active_at.max(now.saturating_sub(activity.idle_for));
        (self.inspected_at, self.has_obstacles) = (now, !activity.obstacles.is_empty());
        let is_idle = !self.has_obstacles && self.deadline(after) <= now;
        self.phase = match (self.phase, kind) {
            (Phase::Paused | Phase::Resuming(_), _) => unreachable!("a paused cluster is not inspected"),
            (Phase::Awake, Inspection::Observe) if is_idle => Phase::Idle,
            (Phase::Idle, Inspection::Hold) if is_idle => Phase::Paused,
            (Phase::Awake | Phase::Idle, _) => Phase::Awake,
        };
        self.check();
    }

    /// A client or an operation needs a server now, and for at least `awake_for`.
    pub(crate) fn note_demand(&mut self, now: Duration, awake_for: Duration) {
        (self.active_at, self.awake_until) = (now, self.awake_until.max(now.saturating_add(awake_for)));
        self.phase = match self.phase {
            Phase::Awake | Phase::Idle => Phase::Awake,
            Phase::Paused => Phase::Resuming(now),
            resuming @ Phase::Resuming(_) => resuming,
        };
        self.check();
    }

    /// The pause is over, if there was one, and the idle time begins. Returns how long the resume has taken.
    pub(crate) fn note_awake(&mut self, now: Duration) -> Option<Duration> {
        let took = match std::mem::take(&mut self.phase) {
            Phase::Resuming(since) => Some(now - since),
            Phase::Awake | Phase::Idle | Phase::Paused => None,
        };
        (self.active_at, self.inspected_at) = (now, now);
        self.check();
        took
    }

    fn deadline(&self, after: Duration) -> Duration {
        self.awake_until.max(self.active_at + after)
    }

    fn check(&self) {
        if matches!(self.phase, Phase::Idle | Phase::Paused) {
            assert!(!self.has_obstacles);
            assert!(self.active_at <= self.inspected_at, "no demand is ignored");
            assert!(self.awake_until <= self.inspected_at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AFTER: Duration = at(25);

    const fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// Runs the next inspection, which finds that a client was last served at `served`. Returns its time.
    fn inspect(schedule: &mut Schedule, served: u64, obstacles: &[&str]) -> u64 {
        let (now, kind) = schedule.next(AFTER).unwrap();
        let activity = Activity {
            idle_for: now - at(served),
            obstacles: obstacles.iter().map(ToString::to_string).collect(),
        };
        schedule.note_inspection(now, AFTER, kind, &activity);
        now.as_secs()
    }

    fn inspect_until(schedule: &mut Schedule, phase: Phase, served: u64) -> Vec<u64> {
        let next = || (schedule.phase() != phase).then(|| inspect(schedule, served, &[]));
        std::iter::from_fn(next).take(20).collect()
    }

    fn in_phase(phase: Phase) -> Schedule {
        let mut schedule = Schedule::default();
        inspect_until(&mut schedule, phase, 0);
        schedule
    }

    #[test]
    fn it_pauses_the_idle_time_after_the_last_client_and_only_under_a_hold() {
        let mut schedule = Schedule::default();
        assert_eq!(inspect_until(&mut schedule, Phase::Idle, 7), [10, 20, 30, 32]);
        assert_eq!(schedule.next(AFTER), Some((at(32), Inspection::Hold)));
        assert_eq!(inspect_until(&mut schedule, Phase::Paused, 7), [32]);
        assert_eq!(schedule.next(AFTER), None);
    }

    #[test]
    fn what_the_hold_finds_cancels_the_pause() {
        for (served, obstacles, later) in [(25, &[][..], &[35, 45, 50, 50][..]), (0, &["autovacuum"], &[35, 35])] {
            let mut schedule = in_phase(Phase::Idle);
            inspect(&mut schedule, served, obstacles);
            assert_eq!(inspect_until(&mut schedule, Phase::Paused, served), later);
        }
    }

    #[test]
    fn a_demand_during_the_hold_cancels_the_pause_however_long_the_hold_takes() {
        let mut schedule = in_phase(Phase::Idle);
        schedule.note_demand(at(26), Duration::ZERO);
        schedule.note_inspection(at(99), AFTER, Inspection::Hold, &Activity::of_obstacles(Vec::new()));
        assert_eq!(schedule.phase(), Phase::Awake);
    }

    #[test]
    fn a_resume_counts_from_the_first_demand_and_keeps_the_longest_promise() {
        let mut schedule = in_phase(Phase::Paused);
        schedule.note_demand(at(100), at(40));
        schedule.note_demand(at(101), Duration::ZERO);
        assert_eq!(schedule.note_awake(at(103)), Some(at(3)));
        assert_eq!(inspect_until(&mut schedule, Phase::Paused, 0).last(), Some(&140));
    }
}

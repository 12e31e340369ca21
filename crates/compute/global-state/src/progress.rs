//! How far the secondary regions are behind this region's volume: their lag, the RPO, and what is kept for them.
//!
//! Invariants:
//! - All times come from one monotonic clock.
//! - Log from before the first observation counts as older than any RPO, so a restart grants no new allowance.
//! - Every hold is bounded in bytes, and ends when its region stays silent.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use units::{Epoch, Lsn};

use crate::config::{FEEDBACK_TIME_MAX, HOLD_TIME_MAX, TRANSFER_HOLD_BYTES_MAX};
use crate::log_ages::LogAges;
use crate::report::{Report, State};

/// How far one secondary is behind.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Lag {
    /// See [`crate::report::RegionView::lag_ms`].
    pub ms: u64,
    /// `None` while its position is unknown.
    pub bytes: Option<u64>,
}

/// See the module.
#[derive(Debug, Default)]
pub struct Progress {
    /// The term of this region's volume, and its log.
    own: Option<(Epoch, LogAges)>,
    /// By member ID.
    secondaries: BTreeMap<String, Secondary>,
    /// The durable position when the RPO was last met.
    acknowledged: Lsn,
}

#[derive(Debug, Default)]
struct Secondary {
    heard_at: Duration,
    /// The latest term and durable LSN that it has reported.
    position: Option<(Epoch, Lsn)>,
    /// When it did so, or else when it became a secondary.
    position_at: Duration,
    is_seeding: bool,
    /// While it copies page versions: the LSN as of which it does so, or one below that.
    transfer: Option<Lsn>,
    feedback: Option<u64>,
}

impl Progress {
    /// These members are the secondaries other than this region.
    pub fn note_secondaries(&mut self, now: Duration, members: Vec<String>) {
        self.secondaries.retain(|member, _| members.contains(member));
        for member in members {
            self.secondaries.entry(member).or_insert(Secondary {
                heard_at: now,
                position_at: now,
                ..Secondary::default()
            });
        }
    }

    /// This region's volume has the log of `term` up to `durable`.
    pub fn note_durable(&mut self, now: Duration, term: Epoch, durable: Lsn) {
        match &mut self.own {
            Some((known, ages)) if *known == term => ages.note_durable(now, durable),
            own => (*own, self.acknowledged) = (Some((term, LogAges::new(now, durable))), Lsn::ZERO),
        }
    }

    /// A report of a member has arrived.
    pub fn note_report(&mut self, now: Duration, member: &str, report: &Report) {
        let durable = self.durable();
        let Some(secondary) = self.secondaries.get_mut(member) else {
            return;
        };
        secondary.heard_at = now;
        secondary.feedback = report.instances.iter().filter_map(|instance| instance.feedback).min();
        // A process that is starting knows nothing yet, and may resume a transfer.
        if report.state == State::Starting && report.durable == Lsn::ZERO {
            return;
        }
        secondary.position = (report.durable != Lsn::ZERO).then_some((report.term, report.durable));
        (secondary.position_at, secondary.is_seeding) = (now, report.state == State::Seeding);
        secondary.transfer = match (report.transfer, report.state) {
            (Some(transfer), _) => Some(transfer.through),
            (None, State::Seeding | State::CatchingUp) => secondary.transfer.or(Some(durable)),
            (None, _) => None,
        };
    }

    /// The lag of each secondary that has a volume, by member ID.
    pub fn lags(&self, now: Duration) -> BTreeMap<String, Lag> {
        let lag = |secondary: &Secondary| {
            let (age, bytes) = match self.locate(secondary) {
                Some((position, ages)) => (ages.age_above(now, position), Some(self.bytes_above(position))),
                None => (now - secondary.position_at, None),
            };
            Lag {
                ms: age.as_millis() as u64,
                bytes,
            }
        };
        let seeded = self.secondaries.iter().filter(|(_, secondary)| !secondary.is_seeding);
        seeded
            .map(|(member, secondary)| (member.clone(), lag(secondary)))
            .collect()
    }

    /// Whether there are secondaries, and none of them is known to be within the RPO.
    pub fn is_rpo_exceeded(&self, now: Duration, rpo: Duration) -> bool {
        let mut positions = self.secondaries.values().filter_map(|secondary| self.locate(secondary));
        !self.secondaries.is_empty()
            && !positions.any(|(position, ages)| ages.covers(position) && ages.age_above(now, position) <= rpo)
    }

    /// The position up to which commits may be acknowledged. What a secondary already has is never withheld.
    pub fn acknowledge(&mut self, now: Duration, rpo: Option<Duration>, durable: Lsn) -> Lsn {
        self.acknowledged = match rpo.is_some_and(|rpo| self.is_rpo_exceeded(now, rpo)) {
            false => durable,
            true => {
                let positions = self.secondaries.values().filter_map(|secondary| self.locate(secondary));
                positions
                    .map(|(position, _)| position)
                    .fold(self.acknowledged, Lsn::max)
                    .min(durable)
            }
        };
        self.acknowledged
    }

    /// The position above which secondaries still need the log and the page versions. Nothing is kept for one that streams and is
    /// more than `bytes_max` behind.
    pub fn hold(&self, now: Duration, bytes_max: u64) -> Option<Lsn> {
        let hold = |secondary: &Secondary| match (secondary.transfer, self.locate(secondary)) {
            (Some(through), _) => (self.bytes_above(through) <= TRANSFER_HOLD_BYTES_MAX).then_some(through),
            (None, Some((position, _))) => (self.bytes_above(position) <= bytes_max).then_some(position),
            (None, None) => Some(Lsn::from_raw(self.durable().raw().saturating_sub(bytes_max))),
        };
        self.heard_within(now, HOLD_TIME_MAX).filter_map(hold).min()
    }

    /// The oldest transaction whose rows a reader in a secondary region needs.
    pub fn feedback(&self, now: Duration) -> Option<u64> {
        self.heard_within(now, FEEDBACK_TIME_MAX)
            .filter_map(|secondary| secondary.feedback)
            .min()
    }

    fn heard_within(&self, now: Duration, limit: Duration) -> impl Iterator<Item = &Secondary> {
        self.secondaries
            .values()
            .filter(move |secondary| now - secondary.heard_at <= limit)
    }

    /// A position of another term says nothing about this volume's log.
    fn locate(&self, secondary: &Secondary) -> Option<(Lsn, &LogAges)> {
        let ((own_term, ages), (term, position)) = (self.own.as_ref()?, secondary.position?);
        (term == *own_term).then_some((position, ages))
    }

    fn durable(&self) -> Lsn {
        self.own.as_ref().map_or(Lsn::ZERO, |(_, ages)| ages.durable())
    }

    fn bytes_above(&self, position: Lsn) -> u64 {
        self.durable().raw().saturating_sub(position.raw())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::{InstanceReport, Transfer};

    const RPO: Option<Duration> = Some(at(5));

    const fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn lsn(raw: u64) -> Lsn {
        Lsn::from_raw(raw)
    }

    fn streaming(durable: u64) -> Report {
        Report {
            state: State::Streaming,
            durable: lsn(durable),
            ..Report::default()
        }
    }

    /// A primary that has started at LSN 100, and has reached 200 after a second and 300 after two.
    fn primary(secondaries: &[&str]) -> Progress {
        let mut progress = Progress::default();
        progress.note_secondaries(at(0), secondaries.iter().map(ToString::to_string).collect());
        (0..3).for_each(|second| progress.note_durable(at(second), Epoch::ZERO, lsn(100 + 100 * second)));
        progress
    }

    #[test]
    fn the_lag_of_a_silent_region_grows_only_if_it_lacks_log() {
        let mut progress = primary(&["ap", "eu", "sa"]);
        progress.note_report(at(2), "ap", &streaming(300));
        progress.note_report(at(2), "eu", &streaming(200));
        let lags = Vec::from_iter(progress.lags(at(60)).into_values().map(|lag| (lag.ms, lag.bytes)));
        assert_eq!(lags, [(0, Some(0)), (58_000, Some(100)), (60_000, None)]);
    }

    #[test]
    fn commits_wait_only_while_every_secondary_exceeds_the_rpo() {
        let mut progress = primary(&["ap", "eu"]);
        progress.note_report(at(2), "eu", &streaming(200));
        assert_eq!(progress.acknowledge(at(7), RPO, lsn(300)), lsn(300));
        progress.note_durable(at(8), Epoch::ZERO, lsn(400));
        assert_eq!(progress.acknowledge(at(8), RPO, lsn(400)), lsn(300));
        progress.note_report(at(20), "ap", &streaming(350));
        assert_eq!(progress.acknowledge(at(20), RPO, lsn(400)), lsn(350));
        assert_eq!(progress.acknowledge(at(20), None, lsn(400)), lsn(400));
        assert_eq!(primary(&[]).acknowledge(at(20), RPO, lsn(300)), lsn(300));
    }

    #[test]
    fn neither_a_restart_nor_a_position_of_another_term_grants_an_allowance() {
        let mut progress = primary(&["eu"]);
        assert_eq!(progress.acknowledge(at(2), RPO, lsn(300)), Lsn::ZERO);
        let of_another_term = Report {
            term: Epoch::from_raw(7),
            ..streaming(300)
        };
        for (report, acknowledged) in [(of_another_term, 0), (streaming(99), 99), (streaming(100), 300)] {
            progress.note_report(at(2), "eu", &report);
            assert_eq!(progress.acknowledge(at(2), RPO, lsn(300)), lsn(acknowledged));
        }
    }

    #[test]
    fn a_hold_is_bounded_and_survives_a_restart_of_the_receiver() {
        let mut progress = primary(&["eu"]);
        assert_eq!(progress.hold(at(2), 250), Some(lsn(50)));
        progress.note_report(at(2), "eu", &streaming(100));
        assert_eq!(
            [200, 199].map(|limit| progress.hold(at(2), limit)),
            [Some(lsn(100)), None]
        );
        let transfer = Some(Transfer {
            through: lsn(200),
            ..Transfer::default()
        });
        progress.note_report(
            at(2),
            "eu",
            &Report {
                state: State::CatchingUp,
                transfer,
                ..streaming(100)
            },
        );
        progress.note_report(at(3), "eu", &Report::default());
        assert_eq!(
            [3, 4].map(|second| progress.hold(at(second) + HOLD_TIME_MAX, 0)),
            [Some(lsn(200)), None]
        );
        progress.note_durable(at(4), Epoch::ZERO, lsn(201 + TRANSFER_HOLD_BYTES_MAX));
        assert_eq!(progress.hold(at(4), 0), None);
    }

    #[test]
    fn the_feedback_of_a_silent_region_expires() {
        let mut progress = primary(&["eu"]);
        let instances = [Some(9), None, Some(7)].map(|feedback| InstanceReport {
            feedback,
            ..InstanceReport::default()
        });
        progress.note_report(
            at(2),
            "eu",
            &Report {
                instances: instances.into(),
                ..streaming(300)
            },
        );
        assert_eq!(
            [2, 3].map(|second| progress.feedback(at(second) + FEEDBACK_TIME_MAX)),
            [Some(7), None]
        );
    }
}

//! Whether a curve grows, and whether that has a reason.
//!
//! The first quarter of a curve is its warm-up. Each of the other quarters has a level, which is its lower quartile, so that faults,
//! clones and compactions do not count. A curve grows if its level rises twice, and by more than the metric's tolerance in total.

use std::time::Duration;

use crate::series::{Allowance, Metric, Point, Series};

/// A shorter curve says too little to be judged.
pub const SPAN_MIN: Duration = Duration::from_secs(30 * 60);
/// Each of the two rises must be at least this share of the tolerance. A single step is therefore no growth.
const RISE_SHARE_MIN: f64 = 0.25;

#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Verdict {
    Steady,
    Explained(&'static str),
    Unexplained,
}

#[derive(Debug)]
pub struct Trend {
    pub span: Duration,
    /// The levels of the last three quarters.
    pub levels: [f64; 3],
    pub verdict: Verdict,
}

/// `None` means that the curve is too short, or has no points in some quarter.
pub fn judge(series: &Series, points: &[Point]) -> Option<Trend> {
    let start = points.first()?.time;
    let span = points.last()?.time - start;
    if span < SPAN_MIN {
        return None;
    }
    let level = |quarter: u32| {
        let times = start + span * quarter / 4..=start + span * (quarter + 1) / 4;
        let mut values = Vec::from_iter(
            points
                .iter()
                .filter(|point| times.contains(&point.time))
                .map(|point| point.value),
        );
        values.sort_by(f64::total_cmp);
        values.get(values.len() / 4).copied()
    };
    let levels @ [early, middle, late] = [level(1)?, level(2)?, level(3)?];
    let tolerance = tolerance(series.metric, early);
    let grows = tolerance < late - early && tolerance * RISE_SHARE_MIN < f64::min(middle - early, late - middle);
    let per_hour = (late - early) * 3600.0 / (span / 2).as_secs_f64();
    let verdict = match series.allowance {
        Allowance::UpTo { mib, .. } if f64::from(mib) < late => Verdict::Unexplained,
        _ if !grows => Verdict::Steady,
        Allowance::UpTo { reason, .. } | Allowance::Unlimited { reason } => Verdict::Explained(reason),
        Allowance::PerHour { mib, reason } if per_hour <= f64::from(mib) => Verdict::Explained(reason),
        Allowance::PerHour { .. } | Allowance::None => Verdict::Unexplained,
    };
    Some(Trend { span, levels, verdict })
}

/// The rise that counts as noise, in the metric's unit.
fn tolerance(metric: Metric, level: f64) -> f64 {
    let (absolute, share) = match metric {
        Metric::Memory | Metric::SharedMemory => (4.0, 0.1),
        Metric::Descriptors => (4.0, 0.05),
        Metric::Disk => (16.0, 0.2),
        Metric::P99 => (10.0, 0.5),
        Metric::Errors | Metric::Wal => (0.0, 0.0),
    };
    f64::max(absolute, share * level)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Judges a curve with one point a minute.
    fn verdict(metric: Metric, allowance: Allowance, minutes: u32, value: fn(f64) -> f64) -> Option<Verdict> {
        let points = Vec::from_iter((0..=minutes).map(|minute| Point {
            time: Duration::from_secs(60) * minute,
            value: value(minute.into()),
        }));
        judge(&Series::new(metric, "host-1", "proxy").allowing(allowance), &points).map(|trend| trend.verdict)
    }

    #[test]
    fn a_slow_leak_is_found_even_below_a_sawtooth() {
        let found = Some(Verdict::Unexplained);
        assert_eq!(
            verdict(Metric::Descriptors, Allowance::None, 120, |t| 30.0 + t / 10.0),
            found
        );
        assert_eq!(
            verdict(Metric::Memory, Allowance::None, 120, |t| 20.0 + t / 10.0),
            found
        );
        assert_eq!(
            verdict(Metric::Disk, Allowance::None, 120, |t| 200.0
                + 2.0 * t
                + t % 10.0 * 30.0),
            found
        );
    }

    #[test]
    fn a_warm_up_a_step_a_sawtooth_and_spikes_are_no_growth() {
        let curves: [fn(f64) -> f64; 4] = [
            |t| t.min(40.0) * 5.0,
            |t| if t < 80.0 { 50.0 } else { 90.0 },
            |t| 100.0 + t % 13.0 * 20.0,
            |t| if t % 3.0 == 0.0 { t * 100.0 } else { 20.0 },
        ];
        for curve in curves {
            assert_eq!(
                verdict(Metric::Memory, Allowance::None, 120, curve),
                Some(Verdict::Steady)
            );
        }
    }

    #[test]
    fn a_reason_explains_growth_only_within_its_bound() {
        let reason = "a cache";
        for allowance in [
            Allowance::UpTo { mib: 150, reason },
            Allowance::PerHour { mib: 70, reason },
        ] {
            assert_eq!(
                verdict(Metric::Memory, allowance, 120, |t| t),
                Some(Verdict::Explained(reason))
            );
            assert_eq!(
                verdict(Metric::Memory, allowance, 120, |t| 2.0 * t),
                Some(Verdict::Unexplained)
            );
        }
    }

    #[test]
    fn a_short_curve_is_not_judged() {
        assert_eq!(verdict(Metric::Memory, Allowance::None, 29, |t| t * 100.0), None);
    }
}

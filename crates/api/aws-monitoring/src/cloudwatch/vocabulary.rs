//! CloudWatch's words for the values of the typed operations.

use anyhow::Result;
use api_service::{ApiError, Input};
use control_api::monitoring::{AlarmState, Comparison, Metric, MissingData, Statistic};
use control_api::word;

/// The annotations of an alarm, which keep what a client has sent so that it reads the same back.
pub(super) const DIMENSIONS_ANNOTATION: &str = "cloudwatch-dimensions";
pub(super) const UNIT_ANNOTATION: &str = "cloudwatch-unit";

/// All values of one kind, with their words.
pub(super) struct Words<T: 'static>(&'static str, &'static [(T, &'static str)]);

pub(super) const STATISTICS: Words<Statistic> = Words(
    "statistic",
    &[
        (Statistic::Average, "Average"),
        (Statistic::Minimum, "Minimum"),
        (Statistic::Maximum, "Maximum"),
        (Statistic::Sum, "Sum"),
        (Statistic::SampleCount, "SampleCount"),
    ],
);
pub(super) const COMPARISONS: Words<Comparison> = Words(
    "comparison operator",
    &[
        (Comparison::Above, "GreaterThanThreshold"),
        (Comparison::AtLeast, "GreaterThanOrEqualToThreshold"),
        (Comparison::Below, "LessThanThreshold"),
        (Comparison::AtMost, "LessThanOrEqualToThreshold"),
    ],
);
pub(super) const MISSING_DATA: Words<MissingData> = Words(
    "treatment of missing data",
    &[
        (MissingData::Missing, "missing"),
        (MissingData::Ignore, "ignore"),
        (MissingData::Breaching, "breaching"),
        (MissingData::NotBreaching, "notBreaching"),
    ],
);
pub(super) const STATES: Words<AlarmState> = Words(
    "state",
    &[
        (AlarmState::Ok, AlarmState::Ok.code()),
        (AlarmState::Alarm, AlarmState::Alarm.code()),
        (AlarmState::InsufficientData, AlarmState::InsufficientData.code()),
    ],
);
const ORDERS: Words<i64> = Words("order", &[(1, "TimestampAscending"), (-1, "TimestampDescending")]);

impl<T: Copy + PartialEq> Words<T> {
    pub(super) fn parse(&self, text: &str) -> Result<T> {
        let (values, words): (Vec<T>, Vec<&str>) = self.1.iter().copied().unzip();
        let unknown = || ApiError::invalid(format!("The {} must be one of {}.", self.0, words.join(", ")));
        Ok(values[words.iter().position(|word| *word == text).ok_or_else(unknown)?])
    }

    pub(super) fn word(&self, value: T) -> Option<&'static str> {
        self.1.iter().find(|(own, _)| *own == value).map(|(_, word)| *word)
    }
}

/// The factor for times that sorts them as `ScanBy` asks.
pub(super) fn direction(input: Input<'_>) -> Result<i64> {
    ORDERS.parse(input.text("ScanBy").unwrap_or("TimestampDescending"))
}

/// The metric that `Namespace` and `MetricName` name, if Borealis measures it in this unit.
pub(super) fn metric(input: Input<'_>, unit: Option<&str>) -> Result<Option<Metric>> {
    let named = (input.required("Namespace")?, input.required("MetricName")?);
    let found = Metric::ALL
        .iter()
        .find(|metric| (metric.namespace(), metric.name()) == named);
    Ok(found
        .copied()
        .filter(|metric| unit.is_none_or(|unit| unit == word(&metric.unit()))))
}

/// A positive integer that must be present.
pub(super) fn count(input: Input<'_>, name: &str) -> Result<u32> {
    required(input.integer_within(name, 1, u32::MAX)?, name)
}

pub(super) fn required<T>(value: Option<T>, name: &str) -> Result<T> {
    Ok(value.ok_or_else(|| ApiError::new("MissingParameter", format!("The parameter {name} is required.")))?)
}

//! Decides an alarm's state from the values of its periods.

use control_api::monitoring::{AlarmState, Comparison, Condition, MissingData};

/// The state that these periods call for, or `None` if the alarm keeps its state. The oldest period is the first.
pub(super) fn decide(condition: &Condition, values: &[Option<f64>]) -> Option<AlarmState> {
    let (required, breaching) = (
        condition.required_periods() as usize,
        breaching_count(condition, values),
    );
    let missing = values.iter().filter(|value| value.is_none()).count();
    if required <= breaching {
        return Some(AlarmState::Alarm);
    }
    if breaching + missing < required {
        return Some(AlarmState::Ok);
    }
    match condition.missing_data {
        MissingData::Breaching => Some(AlarmState::Alarm),
        MissingData::NotBreaching => Some(AlarmState::Ok),
        MissingData::Ignore => None,
        MissingData::Missing if missing == values.len() => Some(AlarmState::InsufficientData),
        MissingData::Missing if breaching + missing < values.len() => Some(AlarmState::Ok),
        // All samples breach. That is enough once the first of them is as old as the required periods.
        MissingData::Missing => {
            let age = values.iter().skip_while(|value| value.is_none()).count();
            (required <= age).then_some(AlarmState::Alarm)
        }
    }
}

/// Explains a decision.
pub(super) fn reason(condition: &Condition, values: &[Option<f64>]) -> String {
    let Condition {
        query,
        comparison,
        threshold,
        periods,
        ..
    } = condition;
    let (metric, breaching) = (query.metric.name(), breaching_count(condition, values));
    match values.iter().flatten().next_back() {
        Some(latest) => format!(
            "{metric} was {comparison} {threshold} in {breaching} of {periods} periods, and its latest value is {}.",
            *latest as f32
        ),
        None => format!("{metric} has no samples."),
    }
}

fn breaching_count(condition: &Condition, values: &[Option<f64>]) -> usize {
    let breaches = |value: &f64| match condition.comparison {
        Comparison::Above => condition.threshold < *value,
        Comparison::AtLeast => condition.threshold <= *value,
        Comparison::Below => *value < condition.threshold,
        Comparison::AtMost => *value <= condition.threshold,
    };
    values.iter().flatten().copied().filter(breaches).count()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The initials of the states under each treatment of missing data, if two periods must be above 5.
    fn states(periods: &str) -> String {
        let values = Vec::from_iter(periods.chars().map(|digit| digit.to_digit(10).map(f64::from)));
        let state = |missing_data| {
            let condition = json!({
                "query": {"metric": "DBLoad", "period_seconds": 60}, "comparison": "above", "threshold": 5,
                "periods": 3, "breaching_periods": 2, "missing_data": missing_data,
            });
            decide(&serde_json::from_value(condition).unwrap(), &values).map_or("=", |state| &state.code()[..1])
        };
        ["missing", "ignore", "breaching", "not-breaching"].map(state).concat()
    }

    #[test]
    fn missing_periods_matter_only_if_the_others_do_not_decide() {
        for (periods, expected) in [
            ("616", "AAAA"),
            ("6-6", "AAAA"),
            ("556", "OOOO"),
            ("1-1", "OOOO"),
            ("---", "I=AO"),
            ("1-6", "O=AO"),
            ("--6", "==AO"),
            ("-6-", "A=AO"),
        ] {
            assert_eq!(states(periods), expected, "{periods}");
        }
    }
}

//! The member `RotationRules`: when a secret is rotated.

use anyhow::Result;
use api_service::{Input, refuse};
use control_api::instances::ROTATION_INTERVAL_SECONDS_MAX;
use control_api::time::Time;
use jiff::SignedDuration;
use serde::{Deserialize, Serialize};

use crate::cron::Cron;

/// The shortest rate, as in Secrets Manager.
const RATE_HOURS_MIN: i64 = 4;
const RATE_DAYS_MAX: i64 = ROTATION_INTERVAL_SECONDS_MAX as i64 / 86_400;

/// It is stored in the shape of the API.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Rules {
    automatically_after_days: Option<i64>,
    schedule_expression: Option<String>,
    /// The length of the rotation window. A rotation begins at its start.
    duration: Option<String>,
}

impl Rules {
    pub(crate) fn of(input: Input<'_>) -> Result<Rules> {
        let text = |name| input.text(name).filter(|text| !text.is_empty()).map(str::to_owned);
        let rules = Rules {
            automatically_after_days: input.integer_within("AutomaticallyAfterDays", 1, RATE_DAYS_MAX)?,
            schedule_expression: text("ScheduleExpression"),
            duration: text("Duration"),
        };
        if rules.automatically_after_days.is_some() == rules.schedule_expression.is_some() {
            refuse!(
                "InvalidParameterException",
                "Give either AutomaticallyAfterDays or ScheduleExpression."
            );
        }
        if rules.next_after(Time::now()).is_none() {
            refuse!(
                "InvalidParameterException",
                "ScheduleExpression is a rate from rate({RATE_HOURS_MIN} hours) to rate({RATE_DAYS_MAX} days), or like cron(0 8 ? * SUN *)."
            );
        }
        let hours = |text: &str| text.strip_suffix('h')?.parse::<u8>().ok();
        if rules
            .duration
            .as_deref()
            .is_some_and(|text| !matches!(hours(text), Some(1..=24)))
        {
            refuse!("InvalidParameterException", "Duration is from 1h to 24h.");
        }
        Ok(rules)
    }

    /// When the rotation after one at this time is due.
    pub(crate) fn next_after(&self, time: Time) -> Option<Time> {
        let hours = match &self.schedule_expression {
            None => 24 * self.automatically_after_days?,
            Some(expression) if crate::config::LABEL_BYTES_MAX < expression.len() => return None,
            Some(expression) => match expression.strip_suffix(')')?.split_once('(')? {
                ("cron", fields) => return Cron::parse(fields)?.next_after(time.0).map(Time),
                ("rate", rate) => rate_hours(rate)?,
                _ => return None,
            },
        };
        Some(Time(time.0 + SignedDuration::from_hours(hours)))
    }
}

fn rate_hours(rate: &str) -> Option<i64> {
    let (count, unit) = rate.split_once(' ')?;
    let unit_hours = match unit {
        "hour" | "hours" => 1,
        "day" | "days" => 24,
        _ => return None,
    };
    Some(i64::from(count.parse::<u16>().ok()?) * unit_hours)
        .filter(|hours| (RATE_HOURS_MIN..=24 * RATE_DAYS_MAX).contains(hours))
}

//! The `cron()` expressions of Secrets Manager, in UTC: minute, hour, day of the month, month, day of the week, year.

use std::ops::RangeInclusive;

use jiff::civil::Date;
use jiff::tz::Offset;
use jiff::{SignedDuration, Timestamp};

const MONTHS: [&str; 12] = [
    "JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC",
];
const WEEKDAYS: [&str; 7] = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];
/// How far ahead a matching hour is searched. This includes the next 29 February.
const SEARCH_HOURS: i64 = 8 * 366 * 24;

pub(crate) struct Cron {
    hours: Vec<i8>,
    days: Days,
    months: Vec<i8>,
}

enum Days {
    OfMonth(Vec<i8>),
    LastOfMonth,
    OfWeek(Vec<i8>),
    /// Such as the second Monday of a month.
    Numbered {
        weekday: i8,
        number: i8,
    },
    LastWeekday(i8),
}

impl Cron {
    /// As in Secrets Manager, the minute must be 0, the year `*`, and exactly one of the two days `?`.
    pub(crate) fn parse(fields: &str) -> Option<Cron> {
        let fields = fields.to_ascii_uppercase();
        let ["0", hours, day, months, weekday, "*"] = Vec::from_iter(fields.split_whitespace())[..] else {
            return None;
        };
        let days = match (day, weekday) {
            ("L", "?") => Days::LastOfMonth,
            (days, "?") => Days::OfMonth(values(days, &(1..=31), &[])?),
            ("?", weekdays) => parse_weekdays(weekdays)?,
            _ => return None,
        };
        Some(Cron {
            hours: values(hours, &(0..=23), &[])?,
            days,
            months: values(months, &(1..=12), &MONTHS)?,
        })
    }

    /// The first matching hour that begins after this time.
    pub(crate) fn next_after(&self, time: Timestamp) -> Option<Timestamp> {
        let hour = time.as_second().div_euclid(3600);
        let mut later =
            (1..=SEARCH_HOURS).map(|count| Timestamp::UNIX_EPOCH + SignedDuration::from_hours(hour + count));
        later.find(|time| {
            let civil = Offset::UTC.to_datetime(*time);
            self.hours.contains(&civil.hour())
                && self.months.contains(&civil.month())
                && self.days.contain(civil.date())
        })
    }
}

impl Days {
    fn contain(&self, date: Date) -> bool {
        let (day, own_weekday) = (date.day(), date.weekday().to_sunday_one_offset());
        match self {
            Days::OfMonth(days) => days.contains(&day),
            Days::LastOfMonth => day == date.days_in_month(),
            Days::OfWeek(weekdays) => weekdays.contains(&own_weekday),
            Days::Numbered { weekday, number } => *weekday == own_weekday && *number == (day + 6) / 7,
            Days::LastWeekday(weekday) => *weekday == own_weekday && date.days_in_month() < day + 7,
        }
    }
}

fn parse_weekdays(field: &str) -> Option<Days> {
    let weekday = |text| value(text, &(1..=7), &WEEKDAYS);
    Some(match (field.split_once('#'), field.strip_suffix('L')) {
        (Some((day, number)), _) => Days::Numbered {
            weekday: weekday(day)?,
            number: value(number, &(1..=5), &[])?,
        },
        (None, Some(day)) => Days::LastWeekday(weekday(day)?),
        (None, None) => Days::OfWeek(values(field, &(1..=7), &WEEKDAYS)?),
    })
}

/// A list of values, ranges and asterisks, each with an optional step.
fn values(field: &str, all: &RangeInclusive<i8>, names: &[&str]) -> Option<Vec<i8>> {
    let mut values = Vec::new();
    for item in field.split(',') {
        let (range, step) = item.split_once('/').unwrap_or((item, "1"));
        let (first, last) = match range.split_once('-') {
            Some((first, last)) => (value(first, all, names)?, value(last, all, names)?),
            None if range == "*" || item.starts_with('/') => (*all.start(), *all.end()),
            None if item.contains('/') => (value(range, all, names)?, *all.end()),
            None => value(range, all, names).map(|only| (only, only))?,
        };
        values.extend((first..=last).step_by(step.parse().ok().filter(|step| 0 < *step && first <= last)?));
    }
    Some(values)
}

fn value(text: &str, all: &RangeInclusive<i8>, names: &[&str]) -> Option<i8> {
    let named = all
        .clone()
        .zip(names)
        .find_map(|(value, name)| (*name == text).then_some(value));
    named.or(text.parse().ok()).filter(|value| all.contains(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next(fields: &str) -> Option<String> {
        let thursday = "2026-01-15T10:00:00Z".parse().unwrap();
        Some(Cron::parse(fields)?.next_after(thursday)?.to_string())
    }

    #[test]
    fn each_form_finds_its_next_hour() {
        for (fields, expected) in [
            ("0 10 * * ? *", "2026-01-16T10"),
            ("0 2/10 * * ? *", "2026-01-15T12"),
            ("0 /8 * * ? *", "2026-01-15T16"),
            ("0 8 1,20 * ? *", "2026-01-20T08"),
            ("0 17 L feb ? *", "2026-02-28T17"),
            ("0 8 ? * MON-WED *", "2026-01-19T08"),
            ("0 1 ? 1/3 SUN#1 *", "2026-04-05T01"),
            ("0 1 ? * 6L *", "2026-01-30T01"),
        ] {
            assert_eq!(next(fields), Some(format!("{expected}:00:00Z")), "{fields}");
        }
    }

    #[test]
    fn an_invalid_or_impossible_expression_has_none() {
        for fields in [
            "",
            "5 1 * * ? *",
            "0 24 * * ? *",
            "0 1/0 * * ? *",
            "0 1 * * * *",
            "0 1 ? * ? *",
            "0 1 30 2 ? *",
            "0 3-1,4 * * ? *",
        ] {
            assert_eq!(next(fields), None, "{fields}");
        }
    }
}

//! A weekly range of time in UTC, such as `sun:03:00-sun:03:30`.

use api_service::ApiError;
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

/// Unix time begins on a Thursday.
const DAYS: [&str; 7] = ["thu", "fri", "sat", "sun", "mon", "tue", "wed"];
const DAY_MINUTES: i64 = 24 * 60;
const WEEK_MINUTES: i64 = 7 * DAY_MINUTES;
const LENGTH_MINUTES_MIN: i64 = 30;

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Window {
    /// Since the beginning of Thursday.
    start_minutes: i64,
    length_minutes: i64,
}

impl Window {
    /// The start of the window that is open at this time, or else of the next one.
    pub(crate) fn start(self, now: Timestamp) -> Timestamp {
        let minute = now.as_second().div_euclid(60);
        let elapsed = (minute - self.start_minutes).rem_euclid(WEEK_MINUTES);
        let skipped = if elapsed < self.length_minutes { 0 } else { WEEK_MINUTES };
        Timestamp::UNIX_EPOCH + SignedDuration::from_mins(minute - elapsed + skipped)
    }

    pub(crate) fn is_open(self, now: Timestamp) -> bool {
        self.start(now) <= now
    }
}

impl Default for Window {
    /// Sundays at 03:00.
    fn default() -> Window {
        Window {
            start_minutes: 3 * DAY_MINUTES + 3 * 60,
            length_minutes: LENGTH_MINUTES_MIN,
        }
    }
}

impl TryFrom<String> for Window {
    type Error = ApiError;

    fn try_from(text: String) -> Result<Window, ApiError> {
        let Some((start_minutes, end)) = text
            .split_once('-')
            .and_then(|(start, end)| minute_of_week(start).zip(minute_of_week(end)))
        else {
            return Err(ApiError::invalid(
                "A maintenance window has the format ddd:hh24:mi-ddd:hh24:mi, in UTC.",
            ));
        };
        match (end - start_minutes).rem_euclid(WEEK_MINUTES) {
            ..LENGTH_MINUTES_MIN => Err(ApiError::invalid("The maintenance window must be at least 30 minutes.")),
            DAY_MINUTES.. => Err(ApiError::invalid("Maintenance window must be less than 24 hours.")),
            length_minutes => Ok(Window {
                start_minutes,
                length_minutes,
            }),
        }
    }
}

impl From<Window> for String {
    fn from(window: Window) -> String {
        let text = |minutes: i64| {
            let day = DAYS[(minutes % WEEK_MINUTES / DAY_MINUTES) as usize];
            format!("{day}:{:02}:{:02}", minutes % DAY_MINUTES / 60, minutes % 60)
        };
        [window.start_minutes, window.start_minutes + window.length_minutes]
            .map(text)
            .join("-")
    }
}

fn minute_of_week(text: &str) -> Option<i64> {
    let [day, hour, minute] = Vec::from_iter(text.split(':'))[..] else {
        return None;
    };
    let day = DAYS.iter().position(|name| name.eq_ignore_ascii_case(day))? as i64;
    let number = |text: &str, limit| text.parse::<i64>().ok().filter(|number| (0..limit).contains(number));
    Some(day * DAY_MINUTES + number(hour, 24)? * 60 + number(minute, 60)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_can_span_midnight() -> anyhow::Result<()> {
        let window = Window::try_from("Wed:23:45-Thu:00:15".to_owned())?;
        assert_eq!(String::from(window), "wed:23:45-thu:00:15");
        assert!(!window.is_open("2025-01-01T23:44:59Z".parse()?));
        assert!(window.is_open("2025-01-01T23:45:00Z".parse()?));
        assert!(window.is_open("2025-01-02T00:14:59Z".parse()?));
        assert_eq!(
            window.start("2025-01-02T00:15:00Z".parse()?).to_string(),
            "2025-01-08T23:45:00Z"
        );
        Ok(())
    }

    #[test]
    fn malformed_short_and_long_windows_are_refused() {
        for text in [
            "",
            "03:00-04:00",
            "sun:24:00-mon:01:00",
            "sun:03:00-sun:03:29",
            "sun:03:00-sun:02:00",
        ] {
            assert!(Window::try_from(text.to_owned()).is_err(), "{text}");
        }
    }
}

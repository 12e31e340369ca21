//! Points in time, and recovery targets.

use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

/// A point in time. In JSON it is an RFC 3339 string.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Time(pub Timestamp);

/// The state of a cluster that a clone, a restore or a backtrack goes to.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RecoveryTarget {
    /// What was committed by this time.
    Time(Time),
    /// What was committed up to this LSN.
    Lsn(u64),
}

impl Time {
    /// The present, by this host's clock.
    pub fn now() -> Time {
        Time(Timestamp::now())
    }

    /// So many microseconds after 1970 began.
    pub fn of_micros(at_us: u64) -> Time {
        let at = Timestamp::from_microsecond(i64::try_from(at_us).unwrap_or(i64::MAX));
        Time(at.unwrap_or(Timestamp::MAX))
    }
}

/// A writer's wall clock, in microseconds since 1970.
pub fn of_micros(at_us: u64) -> Timestamp {
    Time::of_micros(at_us).0
}

/// In local time and to the second, in a form that the command line accepts.
pub fn shown(at: Timestamp) -> String {
    let local = at.to_zoned_datetime(TimeZone::system());
    local.strftime("%F %T%:z").to_string()
}

/// The same for the first whole second that is not earlier.
pub fn shown_from(at: Timestamp) -> String {
    shown(at.checked_add(SignedDuration::from_micros(999_999)).unwrap_or(at))
}

/// How long ago, roughly.
pub fn age(at: Timestamp) -> String {
    match Timestamp::now().duration_since(at).as_secs().max(0) {
        1 => "1 second".to_owned(),
        seconds @ ..120 => format!("{seconds} seconds"),
        seconds @ ..7200 => format!("{} minutes", seconds / 60),
        seconds => format!("{} hours", seconds / 3600),
    }
}

impl TryFrom<String> for Time {
    type Error = jiff::Error;

    fn try_from(text: String) -> Result<Time, jiff::Error> {
        text.parse().map(Time)
    }
}

impl From<Time> for String {
    fn from(time: Time) -> String {
        time.0.to_string()
    }
}

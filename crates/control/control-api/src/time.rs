//! Points in time, and recovery targets.

use jiff::Timestamp;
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

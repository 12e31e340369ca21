//! The limits and intervals of monitoring.

use std::time::Duration;

/// How long the sample of each second is kept.
pub const SECONDS_RETENTION: Duration = Duration::from_secs(3600);
/// How long the summary of each minute is kept.
pub const MINUTES_RETENTION: Duration = Duration::from_secs(15 * 86_400);
/// The pause between two searches for expired history.
pub const EXPIRY_PAUSE: Duration = Duration::from_secs(600);
/// The pause between two evaluations of the alarms whose period is shorter than a minute.
pub const EVALUATION_PAUSE: Duration = Duration::from_secs(5);

/// The alarms that users have defined, in all clusters together.
pub const ALARMS_MAX: usize = 500;
/// The periods that one alarm evaluates.
pub const ALARM_PERIODS_MAX: u32 = 100;
/// The length of those periods together.
pub const ALARM_WINDOW_MAX: Duration = Duration::from_secs(86_400);
/// The destinations for each state of an alarm, as in CloudWatch.
pub const ALARM_TARGETS_MAX: usize = 5;
/// The changes of state that an alarm remembers.
pub const TRANSITIONS_MAX: usize = 20;
/// The alarms that one request changes, which fit into one transaction.
pub const ALARMS_PER_REQUEST_MAX: usize = 100;

/// The daemons that are scraped at once, each on its own socket.
pub(crate) const CONCURRENT_SCRAPES_MAX: usize = 64;

//! Decides whether a failed request is sent again, and when.

use std::time::Duration;

use service_messages::{Class, Failure};

use crate::config::{ATTEMPTS_MAX, FIRST_PAUSE, THROTTLED_ATTEMPTS_MAX};

/// An attempt that did not succeed.
pub(crate) struct FailedAttempt {
    pub(crate) failure: Failure,
    /// Whether the same request may succeed later.
    pub(crate) is_transient: bool,
    /// The pause that the service has asked for.
    pub(crate) retry_after: Option<Duration>,
}

impl FailedAttempt {
    /// The pause before the next attempt, if there is to be one. `random` keeps sessions from retrying at the same time.
    pub(crate) fn pause(&self, attempts_count: u32, time_left: Duration, random: u8) -> Option<Duration> {
        let attempts_max = match self.failure.class {
            _ if !self.is_transient => 1,
            Class::Throttled => THROTTLED_ATTEMPTS_MAX,
            _ => ATTEMPTS_MAX,
        };
        let backoff = || FIRST_PAUSE * (1 << (attempts_count - 1)) * (256 + u32::from(random)) / 512;
        let pause = (attempts_count < attempts_max).then(|| self.retry_after.unwrap_or_else(backoff));
        pause.filter(|pause| *pause < time_left)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_and_end_with_the_attempts_or_the_time() {
        let pauses = |class, is_transient, retry_after, seconds_left| {
            let failure = Failure::new(class, "");
            let failed = FailedAttempt {
                failure,
                is_transient,
                retry_after,
            };
            let pauses = (1..).map_while(|count| failed.pause(count, Duration::from_secs(seconds_left), 0));
            Vec::from_iter(pauses.map(|pause| pause.as_millis()))
        };
        assert_eq!(pauses(Class::Unavailable, true, None, 60), [50, 100, 200]);
        assert_eq!(pauses(Class::Throttled, true, None, 1), [50, 100, 200, 400, 800]);
        assert_eq!(
            pauses(Class::Throttled, true, Some(Duration::from_secs(2)), 60),
            [2000; 7]
        );
        assert!(pauses(Class::Throttled, true, Some(Duration::MAX), 60).is_empty());
        assert!(pauses(Class::Denied, false, None, 60).is_empty());
    }
}

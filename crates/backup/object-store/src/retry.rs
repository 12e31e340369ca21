//! The retry policy for all outside services: object stores, key services, models and credential services.
//!
//! Invariant: a service that has responded is retried until the caller's timeout. One that has never responded gets only a few
//! attempts, so that a mistyped address fails within seconds.

use std::time::{Duration, Instant};

/// The attempts of a request to a service that has never responded.
pub const FIRST_ATTEMPTS: u32 = 6;
/// Those attempts end after this time, even if the caller's timeout is longer.
const FIRST_ATTEMPTS_TIMEOUT: Duration = Duration::from_secs(45);
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(4);

/// Parts of the error codes with which services throttle. AWS sends several of them with the status 400.
const THROTTLING_CODES: [&str; 6] = [
    "Throttl",
    "TooManyRequests",
    "ServiceQuotaExceeded",
    "RequestLimitExceeded",
    "ProvisionedThroughputExceeded",
    "SlowDown",
];
/// Parts of the error codes of other failures that end by themselves.
const OUTAGE_CODES: [&str; 8] = [
    "Internal",
    "INTERNAL",
    "Unavailable",
    "Timeout",
    "NotReady",
    "IDPCommunicationError",
    "IncompleteBody",
    "BadDigest",
];

/// Whether a response with this HTTP status and error code asks the client to slow down.
pub fn is_throttling(status: u16, code: &str) -> bool {
    status == 429 || THROTTLING_CODES.iter().any(|part| code.contains(part))
}

/// Whether this error code names a temporary failure of the service itself.
pub fn is_outage(code: &str) -> bool {
    OUTAGE_CODES.iter().any(|part| code.contains(part))
}

/// Whether the same request may succeed later.
pub fn is_transient(status: u16, code: &str) -> bool {
    matches!(status, 408 | 500 | 502..=504 | 508..) || is_throttling(status, code) || is_outage(code)
}

/// The attempts of one request.
pub struct Retries {
    began: Instant,
    timeout: Duration,
    failures_count: u32,
}

impl Retries {
    /// The timeout begins now.
    pub fn within(timeout: Duration) -> Retries {
        Retries {
            began: Instant::now(),
            timeout,
            failures_count: 0,
        }
    }

    /// The time that the next attempt may take.
    pub fn time_left(&self) -> Duration {
        self.timeout.saturating_sub(self.began.elapsed())
    }

    /// The transient failures so far.
    pub fn failures_count(&self) -> u32 {
        self.failures_count
    }

    /// Counts a transient failure, and returns the pause before the next attempt, if there is to be one.
    pub fn next_pause(&mut self, has_responded: bool, retry_after: Option<Duration>) -> Option<Duration> {
        self.failures_count += 1;
        // Jitter keeps parallel requests from returning to a throttled service all at once.
        let percent = 75 + getrandom::u32().unwrap_or_default() % 50;
        self.pause_at(self.began.elapsed(), has_responded, retry_after, percent)
    }

    fn pause_at(
        &self,
        elapsed: Duration,
        has_responded: bool,
        retry_after: Option<Duration>,
        percent: u32,
    ) -> Option<Duration> {
        let is_early = self.failures_count < FIRST_ATTEMPTS && elapsed < FIRST_ATTEMPTS_TIMEOUT;
        let time_left = self.timeout.saturating_sub(elapsed);
        let backoff = PAUSE_MAX.min(PAUSE_MIN * 2_u32.saturating_pow(self.failures_count - 1)) * percent / 100;
        // The last pauses are shorter, so that the end of the timeout is used too.
        let pause = backoff
            .min(PAUSE_MIN.max(time_left / 2))
            .max(retry_after.unwrap_or_default());
        ((has_responded || is_early) && pause < time_left).then_some(pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pause(failures_count: u32, seconds: u64, has_responded: bool, retry_after: Option<u64>) -> Option<u128> {
        let retries = Retries {
            failures_count,
            ..Retries::within(Duration::from_secs(300))
        };
        let pause = retries.pause_at(
            Duration::from_secs(seconds),
            has_responded,
            retry_after.map(Duration::from_secs),
            100,
        );
        pause.map(|pause| pause.as_millis())
    }

    #[test]
    fn only_a_service_that_has_responded_is_retried_until_the_timeout() {
        assert_eq!(pause(1, 0, false, None), Some(50));
        assert_eq!(pause(5, 1, false, None), Some(800));
        assert_eq!(pause(6, 2, false, None), None);
        assert_eq!(pause(2, 60, false, None), None);
        assert_eq!(pause(70, 250, true, None), Some(4000));
        assert_eq!(pause(80, 299, true, None), Some(500));
        assert_eq!(pause(80, 300, true, None), None);
    }

    #[test]
    fn a_service_can_only_lengthen_the_pause() {
        assert_eq!(pause(2, 0, true, Some(0)), Some(100));
        assert_eq!(pause(2, 0, true, Some(60)), Some(60_000));
        assert_eq!(pause(2, 0, true, Some(u64::MAX)), None);
    }

    #[test]
    fn a_transient_error_is_known_by_its_status_or_its_code() {
        for (status, code) in [
            (400, "ThrottlingException"),
            (400, "IDPCommunicationError"),
            (529, ""),
            (408, ""),
        ] {
            assert!(is_transient(status, code), "{status} {code}");
        }
        for (status, code) in [
            (400, "ValidationException"),
            (403, "AccessDenied"),
            (424, "ModelError"),
            (501, ""),
        ] {
            assert!(!is_transient(status, code), "{status} {code}");
        }
    }
}

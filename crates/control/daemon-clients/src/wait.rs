//! The one way in which the control plane waits for something that it can only poll.

use std::time::{Duration, Instant};

const PAUSE_MIN: Duration = Duration::from_millis(20);
/// The shortest pause between probes that ask many processes.
const COSTLY_PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// A pause is this fraction of the time so far, so polling makes a wait at most 3% longer.
const BACKOFF_DIVISOR: u32 = 32;

/// A deadline, and growing pauses until then.
#[derive(Clone, Copy)]
pub struct Wait {
    began: Instant,
    timeout: Duration,
    pause_min: Duration,
}

impl Wait {
    /// Begins a wait that ends after `timeout`.
    pub fn up_to(timeout: Duration) -> Wait {
        Wait {
            began: Instant::now(),
            timeout,
            pause_min: PAUSE_MIN,
        }
    }

    /// For work whose duration depends on the amount of data.
    pub fn indefinitely() -> Wait {
        Wait::up_to(Duration::MAX)
    }

    /// For probes that ask many processes, or an outside service.
    pub fn with_costly_probes(self) -> Wait {
        Wait {
            pause_min: COSTLY_PAUSE_MIN,
            ..self
        }
    }

    /// Restarts the timeout and the backoff.
    pub fn note_progress(&mut self) {
        self.began = Instant::now();
    }

    /// The time since the beginning or the last progress.
    pub fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    /// Sleeps until the next probe. Returns false instead once the deadline has passed.
    pub fn pause(&self) -> bool {
        self.pause_after(self.elapsed()).map(std::thread::sleep).is_some()
    }

    /// The same in asynchronous code.
    pub async fn pause_async(&self) -> bool {
        let Some(pause) = self.pause_after(self.elapsed()) else {
            return false;
        };
        tokio::time::sleep(pause).await;
        true
    }

    /// Probes until an observation is final, and returns the last one.
    pub fn observe<T>(self, mut probe: impl FnMut() -> T, is_final: impl Fn(&T) -> bool) -> T {
        loop {
            let observation = probe();
            if is_final(&observation) || !self.pause() {
                return observation;
            }
        }
    }

    /// Repeats an attempt until it succeeds. At the deadline it fails with the last error.
    pub fn retry<T, E>(self, attempt: impl FnMut() -> Result<T, E>) -> Result<T, E> {
        self.observe(attempt, Result::is_ok)
    }

    /// Whether the condition has held by the deadline.
    #[must_use]
    pub fn until(self, condition: impl FnMut() -> bool) -> bool {
        self.observe(condition, |holds| *holds)
    }

    fn pause_after(&self, elapsed: Duration) -> Option<Duration> {
        let time_left = self.timeout.checked_sub(elapsed)?;
        Some(
            (elapsed / BACKOFF_DIVISOR)
                .clamp(self.pause_min, PAUSE_MAX)
                .min(time_left),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_and_end_at_the_deadline() {
        let wait = Wait::up_to(Duration::from_secs(60));
        let pause = |elapsed| Some(wait.pause_after(Duration::from_millis(elapsed))?.as_millis());
        assert_eq!(
            [0, 3200, 50_000, 59_990, 60_001].map(pause),
            [Some(20), Some(100), Some(500), Some(10), None]
        );
    }

    #[test]
    fn a_retry_ends_with_the_first_success_or_the_last_error() {
        let mut outcomes = [Err(1), Ok(2), Err(3)].into_iter();
        assert_eq!(Wait::indefinitely().retry(|| outcomes.next().unwrap()), Ok(2));
        let mut count = 0;
        let failed = Wait::up_to(Duration::from_millis(30)).retry(|| {
            count += 1;
            Err::<(), _>(count)
        });
        assert_eq!(failed, Err(count));
    }
}

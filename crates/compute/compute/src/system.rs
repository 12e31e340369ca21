//! What the operating system gives: the time of day, and random bytes.

use std::time::SystemTime;

use crate::ended::{Ended, broken};

/// Microseconds since 1970.
pub fn now_us() -> i64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    since.map_or(0, |since| i64::try_from(since.as_micros()).unwrap_or(i64::MAX))
}

/// Bytes that nobody can guess.
pub fn random_bytes<const COUNT: usize>() -> Result<[u8; COUNT], Ended> {
    let mut bytes = [0; COUNT];
    getrandom::fill(&mut bytes).map_err(|error| broken("random bytes", &error))?;
    Ok(bytes)
}

//! The setting that permits asynchronous commits.

use std::ffi::CStr;

/// Its name.
pub const WINDOW: &CStr = c"borealis.async_commit_window";
/// What `pg_settings` and parameter groups say about it.
pub const DESCRIPTION: &CStr =
    c"The time span of commits with synchronous_commit = off that a crash may lose. With 0, all commits are synchronous.";
/// Its highest value. The default is 0.
pub const WINDOW_MS_MAX: i32 = 60_000;

/// Whether this is a whole number within the setting's range, with no unit or with `ms`, `s` or `min`.
pub fn is_valid(value: &str) -> bool {
    let unit = value.trim_start_matches(|letter: char| letter.is_ascii_digit());
    let digits = &value[..value.len() - unit.len()];
    let unit_ms = match unit.trim() {
        "" | "ms" => 1,
        "s" => 1000,
        "min" => 60_000,
        _ => return false,
    };
    let is_octal = digits != "0" && digits.starts_with('0');
    !is_octal && digits.parse().is_ok_and(|count: i32| count <= WINDOW_MS_MAX / unit_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_is_at_most_a_minute() {
        assert!(["0", "60000", "200ms", "60 s", "1min"].into_iter().all(is_valid));
        assert!(!["", "on", "-1", "60001", "61s", "09", "1h"].into_iter().any(is_valid));
    }
}

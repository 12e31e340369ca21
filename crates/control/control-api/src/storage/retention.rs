//! The retention period: for how long a volume keeps old page versions and its log.

use serde::{Deserialize, Serialize};

/// Reads the retention period.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GetRetention;

/// Changes the retention period, and waits until the writer has applied it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SetRetention {
    /// The new period. With 0, only the latest version of each page is kept.
    pub seconds: u64,
}

/// A volume's retention period.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Retention {
    /// Its length.
    pub retention_seconds: u64,
}

/// Describes a retention period as a clause, in the largest unit that divides it.
pub fn describe_retention(seconds: u64) -> String {
    match seconds {
        0 => "old versions are not kept".to_owned(),
        _ if seconds.is_multiple_of(3600) => format!("old versions are kept for {}h", seconds / 3600),
        _ if seconds.is_multiple_of(60) => format!("old versions are kept for {}m", seconds / 60),
        _ => format!("old versions are kept for {seconds}s"),
    }
}

#[cfg(test)]
mod tests {
    use super::describe_retention;

    #[test]
    fn a_period_is_described_in_its_largest_unit() {
        assert_eq!(describe_retention(0), "old versions are not kept");
        assert_eq!(describe_retention(7200), "old versions are kept for 2h");
        assert_eq!(describe_retention(600), "old versions are kept for 10m");
        assert_eq!(describe_retention(90), "old versions are kept for 90s");
    }
}

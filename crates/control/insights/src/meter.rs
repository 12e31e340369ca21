//! Derives billable usage from two readings of an instance's metrics.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Aurora charges one write for each flush of up to so much WAL.
pub(crate) const WRITE_BYTES: u64 = 4096;
/// The class of an instance that has none.
pub(crate) const DEFAULT_CLASS: &str = "default";

/// The totals of one instance process.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Reading {
    /// Unix time.
    pub at: u64,
    /// Identifies the process. The totals of the next one begin at zero.
    pub process: String,
    pub pages_read: u64,
    pub flushes: u64,
    pub wal_bytes: u64,
    #[serde(default)]
    pub acu_seconds: u64,
    #[serde(default)]
    pub is_paused: bool,
    /// The last known size.
    pub volume_bytes: u64,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Usage {
    /// Running time by instance class.
    pub instance_seconds: BTreeMap<String, u64>,
    #[serde(default)]
    pub acu_seconds: u64,
    /// The time for which the volume was metered. Only the writer meters it, also while it is stopped.
    pub volume_seconds: u64,
    pub volume_byte_seconds: f64,
    pub reads: u64,
    pub writes: u64,
    pub wal_bytes: u64,
}

/// The writes that Aurora would charge for the flushes of a short interval. It is a lower bound if their sizes are mixed.
pub fn billable_writes(flushes: u64, wal_bytes: u64) -> u64 {
    flushes.max(wal_bytes.div_ceil(WRITE_BYTES))
}

impl Usage {
    /// The usage between two readings. `class` is `None` unless the instance is running with a fixed size.
    pub fn between(before: &Reading, now: &Reading, class: Option<String>, is_writer: bool) -> Usage {
        let (seconds, is_same_process) = (now.at.saturating_sub(before.at), before.process == now.process);
        let base = if is_same_process { before } else { &Reading::default() };
        let wal_bytes = now.wal_bytes.saturating_sub(base.wal_bytes);
        let volume_seconds = if is_writer { seconds } else { 0 };
        let acu_seconds = now.acu_seconds.saturating_sub(base.acu_seconds);
        // An interval in which the instance got a fixed size is not charged twice.
        let is_hourly = is_same_process && acu_seconds == 0 && !before.is_paused && !now.is_paused;
        Usage {
            instance_seconds: BTreeMap::from_iter(class.filter(|_| is_hourly).map(|class| (class, seconds))),
            acu_seconds,
            volume_seconds,
            volume_byte_seconds: now.volume_bytes as f64 * volume_seconds as f64,
            reads: now.pages_read.saturating_sub(base.pages_read),
            writes: billable_writes(now.flushes.saturating_sub(base.flushes), wal_bytes),
            wal_bytes,
        }
    }

    pub fn add(&mut self, other: Usage) {
        for (class, seconds) in other.instance_seconds {
            *self.instance_seconds.entry(class).or_default() += seconds;
        }
        self.volume_seconds += other.volume_seconds;
        self.volume_byte_seconds += other.volume_byte_seconds;
        self.acu_seconds += other.acu_seconds;
        self.reads += other.reads;
        self.writes += other.writes;
        self.wal_bytes += other.wal_bytes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_process_counts_from_zero_and_its_downtime_costs_only_storage() {
        let reading = |at, process: &str, total| Reading {
            at,
            process: process.to_owned(),
            pages_read: total,
            flushes: total,
            wal_bytes: total * 2 * WRITE_BYTES,
            volume_bytes: 7,
            ..Reading::default()
        };
        let since_first = |now| Usage::between(&reading(100, "a", 10), &now, Some("large".to_owned()), true);
        let same = since_first(reading(130, "a", 25));
        assert_eq!((same.reads, same.writes, same.instance_seconds["large"]), (15, 30, 30));
        let restarted = since_first(reading(1100, "b", 25));
        assert_eq!((restarted.reads, restarted.volume_byte_seconds), (25, 7000.0));
        assert!(restarted.instance_seconds.is_empty());
    }

    #[test]
    fn an_interval_with_capacity_or_a_pause_has_no_instance_hours() {
        let charged = |before, now| {
            let reading = |at, (process, acu_seconds, is_paused): (&str, u64, bool)| Reading {
                at,
                process: process.to_owned(),
                acu_seconds,
                is_paused,
                ..Reading::default()
            };
            let usage = Usage::between(&reading(0, before), &reading(30, now), Some("large".to_owned()), true);
            (usage.acu_seconds, usage.instance_seconds.values().sum::<u64>())
        };
        assert_eq!(charged(("a", 10, false), ("a", 10, false)), (0, 30));
        assert_eq!(charged(("a", 10, false), ("a", 25, false)), (15, 0));
        assert_eq!(charged(("a", 10, false), ("b", 25, false)), (25, 0));
        assert_eq!(charged(("a", 0, false), ("a", 0, true)), (0, 0));
        assert_eq!(charged(("a", 0, true), ("a", 0, false)), (0, 0));
    }

    #[test]
    fn the_records_of_earlier_versions_have_no_acu_seconds() -> serde_json::Result<()> {
        let reading = r#"{"at":1,"process":"a","pages_read":2,"flushes":3,"wal_bytes":4,"volume_bytes":5}"#;
        let usage = r#"{"instance_seconds":{},"volume_seconds":1,"volume_byte_seconds":5.0,
            "reads":2,"writes":3,"wal_bytes":4}"#;
        assert_eq!(serde_json::from_str::<Reading>(reading)?.acu_seconds, 0);
        assert_eq!(serde_json::from_str::<Usage>(usage)?.acu_seconds, 0);
        Ok(())
    }
}

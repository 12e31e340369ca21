//! The alarms that exist without being created. They have no record until their state or their definition changes.

use control_api::monitoring::Comparison::{Above, Below};
use control_api::monitoring::Statistic::{Average, Maximum, Minimum};
use control_api::monitoring::{
    AlarmDefinition, AlarmTargets, Comparison, Condition, Metric, MetricQuery, MissingData, Scope, Statistic, Subject,
};

struct DefaultAlarm {
    name: &'static str,
    description: &'static str,
    breach: (Statistic, Metric, Comparison, f64),
    /// How long the breach must last.
    minutes: u32,
}

const DEFAULTS: &[DefaultAlarm] = &[
    DefaultAlarm {
        name: "writer-unavailable",
        description: "The writer's database server is not running.",
        breach: (Maximum, Metric::InstanceAvailable, Below, 1.0),
        minutes: 1,
    },
    DefaultAlarm {
        name: "write-quorum-lost",
        description: "Commits are waiting, because too few storage nodes answer.",
        breach: (Maximum, Metric::WriteQuorum, Below, 1.0),
        minutes: 1,
    },
    DefaultAlarm {
        name: "segments-unavailable",
        description: "The volume has less redundancy than usual.",
        breach: (Minimum, Metric::UnavailableSegments, Above, 0.0),
        minutes: 5,
    },
    DefaultAlarm {
        name: "replica-lag",
        description: "A reader is more than a second behind.",
        breach: (Average, Metric::AuroraReplicaLagMaximum, Above, 1000.0),
        minutes: 5,
    },
    DefaultAlarm {
        name: "commit-latency",
        description: "The storage nodes acknowledge commits slowly.",
        breach: (Average, Metric::CommitLatency, Above, 100.0),
        minutes: 5,
    },
    DefaultAlarm {
        name: "cpu-high",
        description: "The writer uses nearly all CPUs of its host.",
        breach: (Average, Metric::CPUUtilization, Above, 90.0),
        minutes: 15,
    },
    DefaultAlarm {
        name: "memory-low",
        description: "The writer's host has less than 256 MiB of available memory.",
        breach: (Average, Metric::FreeableMemory, Below, 268_435_456.0),
        minutes: 5,
    },
    DefaultAlarm {
        name: "backup-unavailable",
        description: "The backup process is not running.",
        breach: (Maximum, Metric::BackupAvailable, Below, 1.0),
        minutes: 5,
    },
    DefaultAlarm {
        name: "backup-behind",
        description: "The commits of the last five minutes cannot be restored.",
        breach: (Minimum, Metric::BackupAge, Above, 300.0),
        minutes: 5,
    },
    DefaultAlarm {
        name: "transaction-id-age",
        description: "Vacuum is not keeping up, and transaction ID wraparound is approaching.",
        breach: (Maximum, Metric::MaximumUsedTransactionIDs, Above, 1e9),
        minutes: 5,
    },
    DefaultAlarm {
        name: "region-lag",
        description: "A secondary region is more than five seconds behind.",
        breach: (Average, Metric::AuroraGlobalDBReplicationLag, Above, 5000.0),
        minutes: 5,
    },
    DefaultAlarm {
        name: "region-unreachable",
        description: "A region of the global database does not answer.",
        breach: (Maximum, Metric::UnreachableRegions, Above, 0.0),
        minutes: 1,
    },
    DefaultAlarm {
        name: "rpo-exceeded",
        description: "Commits are waiting, because every secondary region is further behind than the RPO.",
        breach: (Maximum, Metric::RPOExceeded, Above, 0.0),
        minutes: 1,
    },
    DefaultAlarm {
        name: "storage-disk-full",
        description: "A storage node's disk is nearly full.",
        breach: (Maximum, Metric::StorageCapacityUtilization, Above, 85.0),
        minutes: 1,
    },
    DefaultAlarm {
        name: "master-key-not-exported",
        description: "A generated master key exists only on the hosts. Run `borealis encryption export-key FILE`.",
        breach: (Maximum, Metric::UnexportedMasterKeys, Above, 0.0),
        minutes: 1,
    },
    DefaultAlarm {
        name: "host-unreachable",
        description: "A host does not answer.",
        breach: (Maximum, Metric::UnreachableHosts, Above, 0.0),
        minutes: 1,
    },
];

/// The names and definitions of the default alarms of a cluster, or of the hosts.
pub(super) fn of(cluster: Option<&str>) -> impl Iterator<Item = (String, AlarmDefinition)> {
    let prefix = cluster.map(|cluster| format!("{cluster}/")).unwrap_or_default();
    let fitting = DEFAULTS
        .iter()
        .filter(move |alarm| (alarm.breach.1.scope() == Scope::Hosts) == cluster.is_none());
    fitting.map(move |alarm| (format!("{prefix}{}", alarm.name), alarm.definition()))
}

impl DefaultAlarm {
    fn definition(&self) -> AlarmDefinition {
        let (statistic, metric, comparison, threshold) = self.breach;
        // A single period could consist of one sample, taken while the cluster was starting.
        let period_seconds = if self.minutes == 1 { 10 } else { 60 };
        let subject = if metric.scope() == Scope::Instance {
            Subject::Writer
        } else {
            Subject::Cluster
        };
        AlarmDefinition {
            description: self.description.to_owned(),
            condition: Condition {
                query: MetricQuery {
                    metric,
                    subject,
                    statistic,
                    period_seconds,
                },
                comparison,
                threshold,
                periods: self.minutes * 60 / period_seconds,
                breaching_periods: None,
                missing_data: MissingData::Ignore,
            },
            targets: AlarmTargets::default(),
            is_muted: false,
            annotations: Default::default(),
        }
    }
}

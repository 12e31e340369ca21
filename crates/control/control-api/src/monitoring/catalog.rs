//! The metrics that have a history. Those that Aurora also has bear CloudWatch's names and units.

use serde::{Deserialize, Serialize};

use crate::error::{Error, ErrorCode};

/// The unit of a metric, as CloudWatch writes it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names are those of the units")]
pub enum Unit {
    Bytes,
    #[serde(rename = "Bytes/Second")]
    BytesPerSecond,
    Count,
    #[serde(rename = "Count/Second")]
    CountPerSecond,
    Milliseconds,
    Percent,
    Seconds,
}

/// What a metric describes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scope {
    /// One instance.
    Instance,
    /// One cluster.
    Cluster,
    /// The hosts, which all clusters share.
    Hosts,
}

macro_rules! catalog {
    ($(#[doc = $doc:literal] $name:ident: $namespace:literal, $scope:ident, $unit:ident;)*) => {
        /// A metric that has a history. Its position is its column in the history files, so new metrics are added at the end.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
        pub enum Metric {
            $(#[doc = $doc] $name,)*
        }

        impl Metric {
            /// All metrics.
            pub const ALL: &[Metric] = &[$(Metric::$name),*];

            /// Its name.
            pub fn name(self) -> &'static str {
                [$(stringify!($name)),*][self as usize]
            }

            /// Its namespace in the CloudWatch API.
            pub fn namespace(self) -> &'static str {
                [$($namespace),*][self as usize]
            }

            /// What it describes.
            pub fn scope(self) -> Scope {
                [$(Scope::$scope),*][self as usize]
            }

            /// Its unit.
            pub fn unit(self) -> Unit {
                [$(Unit::$unit),*][self as usize]
            }

            /// What is measured.
            pub fn description(self) -> &'static str {
                [$($doc),*][self as usize].trim_start()
            }
        }
    };
}

catalog! {
    /// CPU time of the instance's processes, as a share of all CPUs of its host.
    CPUUtilization: "AWS/RDS", Instance, Percent;
    /// Available memory of the instance's host.
    FreeableMemory: "AWS/RDS", Instance, Bytes;
    /// Swap space in use on the instance's host.
    SwapUsage: "AWS/RDS", Instance, Bytes;
    /// Free space on the file system of the instance's temporary files.
    FreeLocalStorage: "AWS/RDS", Instance, Bytes;
    /// Client connections of the database server. Pooled sessions without a backend are not included.
    DatabaseConnections: "AWS/RDS", Instance, Count;
    /// Committed transactions.
    CommitThroughput: "AWS/RDS", Instance, CountPerSecond;
    /// Mean time until a write quorum has acknowledged a WAL flush.
    CommitLatency: "AWS/RDS", Instance, Milliseconds;
    /// Page requests that shared buffers or the buffer pool have served.
    BufferCacheHitRatio: "AWS/RDS", Instance, Percent;
    /// Deadlocks.
    Deadlocks: "AWS/RDS", Instance, CountPerSecond;
    /// Age of the oldest unfrozen transaction ID. PostgreSQL only.
    MaximumUsedTransactionIDs: "AWS/RDS", Instance, Count;
    /// Active sessions.
    DBLoad: "AWS/RDS", Instance, Count;
    /// Active sessions that are not waiting.
    DBLoadCPU: "AWS/RDS", Instance, Count;
    /// Active sessions that are waiting.
    DBLoadNonCPU: "AWS/RDS", Instance, Count;
    /// Sessions that wait for a lock.
    BlockedTransactions: "AWS/RDS", Instance, Count;
    /// Open transactions.
    ActiveTransactions: "AWS/RDS", Instance, Count;
    /// Time since the database server started.
    EngineUptime: "AWS/RDS", Instance, Seconds;
    /// Statements.
    Queries: "AWS/RDS", Instance, CountPerSecond;
    /// SELECT statements. MariaDB only.
    SelectThroughput: "AWS/RDS", Instance, CountPerSecond;
    /// INSERT statements. MariaDB only.
    InsertThroughput: "AWS/RDS", Instance, CountPerSecond;
    /// UPDATE statements. MariaDB only.
    UpdateThroughput: "AWS/RDS", Instance, CountPerSecond;
    /// DELETE statements. MariaDB only.
    DeleteThroughput: "AWS/RDS", Instance, CountPerSecond;
    /// Failed logins. MariaDB only.
    LoginFailures: "AWS/RDS", Instance, CountPerSecond;
    /// Connections that were not closed properly in each second. MariaDB only.
    AbortedClients: "AWS/RDS", Instance, Count;
    /// Time spent waiting for row locks in each second. MariaDB only.
    RowLockTime: "AWS/RDS", Instance, Milliseconds;
    /// Undo logs that are not purged yet. MariaDB only.
    RollbackSegmentHistoryListLength: "AWS/RDS", Instance, Count;
    /// Pages read from storage nodes.
    ReadIOPS: "AWS/RDS", Instance, CountPerSecond;
    /// Size of the pages read from storage nodes.
    ReadThroughput: "AWS/RDS", Instance, BytesPerSecond;
    /// Mean duration of a read from storage nodes.
    ReadLatency: "AWS/RDS", Instance, Seconds;
    /// WAL flushes.
    WriteIOPS: "AWS/RDS", Instance, CountPerSecond;
    /// WAL that the database server has written.
    WriteThroughput: "AWS/RDS", Instance, BytesPerSecond;
    /// WAL sent to all segments.
    StorageNetworkTransmitThroughput: "AWS/RDS", Instance, BytesPerSecond;
    /// Replica lag of a reader.
    AuroraReplicaLag: "AWS/RDS", Instance, Milliseconds;
    /// Replica lag of the reader that is furthest behind.
    AuroraReplicaLagMaximum: "AWS/RDS", Cluster, Milliseconds;
    /// Replica lag of the reader that is least behind.
    AuroraReplicaLagMinimum: "AWS/RDS", Cluster, Milliseconds;
    /// Size of the relations in the volume.
    VolumeBytesUsed: "AWS/RDS", Cluster, Bytes;
    /// Metered read I/Os in each second. Their sum is the count of a period.
    VolumeReadIOPs: "AWS/RDS", Cluster, Count;
    /// Metered write I/Os in each second. Their sum is the count of a period.
    VolumeWriteIOPs: "AWS/RDS", Cluster, Count;
    /// Size of the continuous backup, excluding what only snapshots need.
    BackupRetentionPeriodStorageUsed: "AWS/RDS", Cluster, Bytes;
    /// Whether the database server is running or automatically paused (1), or not (0).
    InstanceAvailable: "Borealis", Instance, Count;
    /// Whether the writer has a write quorum (1) or not (0).
    WriteQuorum: "Borealis", Cluster, Count;
    /// Segments that do not accept WAL.
    UnavailableSegments: "Borealis", Cluster, Count;
    /// Age of the latest restorable time.
    BackupAge: "Borealis", Cluster, Seconds;
    /// Used space on the fullest file system of each host's storage nodes.
    StorageDiskUtilization: "Borealis", Hosts, Percent;
    /// Hosts that each host cannot reach. A single host has no samples.
    UnreachableHosts: "Borealis", Hosts, Count;
    /// Whether the backup process answers (1) or not (0). A cluster without a backup has no samples.
    BackupAvailable: "Borealis", Cluster, Count;
    /// Capacity of a serverless instance in ACU. It is 0 while the instance is paused.
    ServerlessDatabaseCapacity: "AWS/RDS", Instance, Count;
    /// Capacity of a serverless instance, as a share of the cluster's maximum.
    ACUUtilization: "AWS/RDS", Instance, Percent;
    /// Lag of a secondary region. In the primary region, that of the secondary that is furthest behind.
    AuroraGlobalDBReplicationLag: "AWS/RDS", Cluster, Milliseconds;
    /// Span of the commits that a failover to a secondary region would lose. In the primary region, the least such span.
    AuroraGlobalDBRPOLag: "AWS/RDS", Cluster, Milliseconds;
    /// Lag of a secondary region's volume. The primary region has no samples.
    AuroraGlobalDBProgressLag: "AWS/RDS", Cluster, Milliseconds;
    /// WAL that a secondary region has received in each second, after compression.
    AuroraGlobalDBDataTransferBytes: "AWS/RDS", Cluster, Bytes;
    /// Metered write I/Os that a secondary region has replicated in each second.
    AuroraGlobalDBReplicatedWriteIO: "AWS/RDS", Cluster, Count;
    /// Regions of the global database whose reports do not arrive.
    UnreachableRegions: "Borealis", Cluster, Count;
    /// Whether commits wait because every secondary region is further behind than the RPO (1), or not (0).
    RPOExceeded: "Borealis", Cluster, Count;
    /// Pages that parallel query has evaluated in the instance. PostgreSQL only.
    ParallelQueryLocalPages: "Borealis", Instance, CountPerSecond;
    /// Pages that parallel query has evaluated in storage nodes. PostgreSQL only.
    ParallelQueryStoragePages: "Borealis", Instance, CountPerSecond;
    /// Like StorageDiskUtilization, but without the disk's reserve. Tables cannot grow at 100.
    StorageCapacityUtilization: "Borealis", Hosts, Percent;
    /// CPU time of all programs on each host, as a share of all its CPUs.
    HostCPUUtilization: "Borealis", Hosts, Percent;
    /// Generated master keys that no operator has exported.
    UnexportedMasterKeys: "Borealis", Hosts, Count;
    /// Mean time until a write quorum has acknowledged a flush.
    WriteLatency: "AWS/RDS", Instance, Seconds;
    /// Flushes that wait for their write quorum.
    DiskQueueDepth: "AWS/RDS", Instance, Count;
    /// WAL that the slowest logical replication slot has not confirmed, or -1 without a slot.
    OldestReplicationSlotLag: "AWS/RDS", Instance, Bytes;
}

impl std::str::FromStr for Metric {
    type Err = Error;

    fn from_str(name: &str) -> Result<Metric, Error> {
        let found = Metric::ALL
            .iter()
            .find(|metric| metric.name().eq_ignore_ascii_case(name));
        let unknown = || {
            Error::from_text(
                ErrorCode::NotFound,
                "there is no such metric; `borealis metrics --help` lists them",
            )
        };
        found.copied().ok_or_else(unknown)
    }
}

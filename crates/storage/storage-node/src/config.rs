//! The configuration of a storage node.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use host_link::HostLink;
use node_link::{Addresses, Credentials, Secret};
use page_store::StoreConfig;
use serde::{Deserialize, Serialize};

use crate::error::StorageError;
use crate::sharing::Sharing;

/// The configuration of one storage node: its settings, read from `DIR/config/NAME.json`, and beside them what follows from the
/// cluster's directory. That is never written to the file, so that a directory may be copied and moved; files of earlier builds
/// have it, to no effect. Unknown keys are refused.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StorageConfig {
    /// Name of the node, such as `storage-1`.
    pub name: String,
    /// Its failure domain: `a`, `b` or `c`.
    pub zone: String,
    /// Where its files live, seen from the cluster's directory.
    pub directory: PathBuf,
    /// Where it listens, such as `127.0.0.1:7001`. Not a setting.
    #[serde(default, skip_serializing)]
    pub listen: String,
    /// Identity of the cluster, 32 hexadecimal digits. Not a setting.
    #[serde(default, skip_serializing)]
    pub cluster: String,
    /// File with the cluster's secret, 64 hexadecimal digits. Not a setting.
    #[serde(default, skip_serializing)]
    pub cluster_secret_file: PathBuf,
    /// Where its peers listen. Not a setting.
    #[serde(skip)]
    pub addresses: Addresses,
    /// Its identity towards other hosts, and the socket on which the gateway passes their connections. Not a setting.
    #[serde(skip)]
    pub remote: Option<(HostLink, PathBuf)>,
    /// Which volumes other regions may read; without it, none. Not a setting.
    #[serde(skip)]
    pub sharing: Option<Arc<dyn Sharing>>,
    /// Memory that memtables, caches and queues may take, in bytes. At least 64 MiB.
    #[serde(default = "default_memory")]
    pub memory_bytes: u64,
    /// Journal kept for copies that are behind, in bytes; one that is further behind takes what it lacks from the
    /// layers of its peers.
    #[serde(default = "default_journal")]
    pub journal_retained_bytes_max: u64,
    /// Bytes of versions that copies may take from this node, and this node from others, in a second while log comes in.
    /// Without log they take what the disk gives.
    #[serde(default = "default_repair_rate")]
    pub repair_bytes_per_second_busy: u64,
    /// Connections of instances and peers at once, a few of each. Further ones are closed.
    #[serde(default = "default_connections")]
    pub connections_max: usize,
    /// Everything at rest is read again and checked so often, in seconds.
    #[serde(default = "default_scrub_interval")]
    pub scrub_interval_seconds: u64,
    /// Bytes that this reads in a second, at most.
    #[serde(default = "default_scrub_rate")]
    pub scrub_bytes_per_second: u64,
}

/// Scan requests that may wait for a thread.
pub const SCAN_QUEUE_MAX: usize = 64;
/// A scan request that has run this long is answered for the pages that it has evaluated.
pub const SCAN_TIME_MAX: Duration = Duration::from_millis(100);
/// Scans whose contexts are cached.
pub const SCAN_CONTEXTS_MAX: usize = 256;
/// Every queued or running request can have a cached context of its own.
const SCAN_THREADS_MAX: usize = SCAN_CONTEXTS_MAX - SCAN_QUEUE_MAX - 1;
/// A scan thread needs a few MiB for its groups and its answer. A node starts at most one for this much of its memory.
const MEMORY_BYTES_PER_SCAN_THREAD: u64 = 64 << 20;
/// A reading thread needs up to 4 MiB for a long answer, and a node has at most one for this much of its memory.
const MEMORY_BYTES_PER_READ_THREAD: u64 = 16 << 20;
/// More would only wait at the disk, even at a fast one.
const READ_THREADS_MAX: u64 = 256;

/// An instance, its successor and five peers have to find a place.
const CONNECTIONS_MIN: usize = 16;

fn default_repair_rate() -> u64 {
    32 << 20
}

fn default_connections() -> usize {
    1024
}

fn default_scrub_interval() -> u64 {
    24 * 60 * 60
}

fn default_scrub_rate() -> u64 {
    16 << 20
}

fn default_memory() -> u64 {
    256 << 20
}

fn default_journal() -> u64 {
    StoreConfig::default().journal_retained_bytes_max
}

impl StorageConfig {
    /// The page store's share: an eighth for memtables, but no more than by default (twice as much while they cannot be
    /// written out as fast as log comes in), an eighth for cached blocks, a quarter of that for the indexes of layers, and what the
    /// page cache takes by default. The rest is for the journal's tail at start, messages on their way, scans, and the links of batches.
    pub fn store(&self) -> StoreConfig {
        let share = usize::try_from(self.memory_bytes / 8).unwrap_or(usize::MAX);
        StoreConfig {
            memtable_bytes_max: share.min(StoreConfig::default().memtable_bytes_max),
            cache_bytes_max: share,
            index_cache_bytes_max: share / 4,
            journal_retained_bytes_max: self.journal_retained_bytes_max,
            ..StoreConfig::default()
        }
    }

    /// Log that may wait for the journal: a sixteenth, which is many flushes.
    pub fn waiting_log_bytes(&self) -> u32 {
        u32::try_from(self.memory_bytes / 16).unwrap_or(u32::MAX)
    }

    /// Memory for the contexts of scans.
    pub fn scan_context_bytes(&self) -> u32 {
        u32::try_from(self.memory_bytes / 16).unwrap_or(u32::MAX)
    }

    /// Memory for the answers of scans that wait for their connection.
    pub fn scan_answer_bytes(&self) -> u32 {
        u32::try_from(self.memory_bytes / 16).unwrap_or(u32::MAX)
    }

    /// Threads are started as reads wait for them, so a slow disk gets more concurrent requests, up to this number.
    pub fn read_threads_max(&self) -> usize {
        (self.memory_bytes / MEMORY_BYTES_PER_READ_THREAD).clamp(1, READ_THREADS_MAX) as usize
    }

    /// Scans get half of the CPUs. A small host has two threads nevertheless, since one may be waiting for the disk.
    pub fn scan_threads_max(&self, processors_count: usize) -> usize {
        let by_memory = usize::try_from(self.memory_bytes / MEMORY_BYTES_PER_SCAN_THREAD).unwrap_or(usize::MAX);
        (processors_count / 2).clamp(2, SCAN_THREADS_MAX).min(by_memory)
    }

    /// When everything at rest is read again.
    pub(crate) fn scrub(&self) -> Schedule {
        Schedule {
            interval: Duration::from_secs(self.scrub_interval_seconds.max(1)),
            bytes_per_second: self.scrub_bytes_per_second.max(1 << 16),
        }
    }

    /// What the node says of itself in a handshake, and expects of its callers.
    pub(crate) fn credentials(&self) -> Result<Credentials, StorageError> {
        if self.memory_bytes < 64 << 20 {
            return Err(StorageError::Config("memory_bytes must be at least 64 MiB".to_owned()));
        }
        if self.connections_max < CONNECTIONS_MIN {
            let what = format!("connections_max must be at least {CONNECTIONS_MIN}");
            return Err(StorageError::Config(what));
        }
        let cluster = self
            .cluster
            .parse()
            .map_err(|error| StorageError::Config(format!("cluster: {error}")))?;
        let secret = Secret::read(&self.cluster_secret_file).map_err(StorageError::Config)?;
        Ok(Credentials {
            cluster,
            secret,
            name: self.name.clone(),
        })
    }
}

/// How often everything is read, and how fast.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Schedule {
    /// From the beginning of one pass to that of the next.
    pub(crate) interval: Duration,
    /// At most so many in a second, on average.
    pub(crate) bytes_per_second: u64,
}

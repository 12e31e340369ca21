//! The configuration of an instance process of any engine.

use std::path::PathBuf;

use node_link::Caller;
use serde::{Deserialize, Serialize};
use volume::SegmentKinds;

/// One instance.
pub struct Instance {
    /// Such as `instance-1`.
    pub name: String,
    /// Where its server listens.
    pub address: String,
    /// Who it is to storage nodes.
    pub caller: Caller,
    /// Socket of the control process.
    pub control_socket: PathBuf,
    /// Where it tells its status.
    pub status_socket: PathBuf,
    /// The storage nodes of a new volume: two in each of three zones.
    pub storage: Vec<StorageAddress>,
    /// Which kinds of segments the groups of a new volume have.
    pub segments: SegmentKinds,
    /// Size of a protection group of a new volume, if it is not the default.
    pub group_bytes: Option<u64>,
    /// Size of a stripe of a new volume, if it is not the default.
    pub stripe_bytes: Option<u64>,
    /// What bounds it.
    pub limits: Limits,
}

/// A storage node, as placement sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StorageAddress {
    /// Such as `storage-1`.
    pub name: String,
    /// `a`, `b` or `c`.
    pub zone: String,
    /// Where it listens.
    pub address: String,
}

/// What bounds the instance process.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Limits {
    /// Log sent but not durable yet, in bytes. Beyond it the instance takes no more log from the server, whose commits
    /// then wait.
    pub window_bytes_max: u64,
    /// Flushes of less than 32 KiB sent but not durable yet. What is committed meanwhile goes with the next one.
    pub small_flushes_max: usize,
    /// By how many milliseconds the slowest full copy may follow the fastest on average, while tails get small flushes only every
    /// 10 ms. 0: tails get every flush at once.
    pub full_lag_ms_max: u64,
    /// Log of one flush, in bytes; a longer record travels in fragments.
    pub flush_bytes_max: usize,
    /// Sent batches kept for copies that are behind, in bytes. A copy further behind catches up from its peers.
    pub retained_bytes_max: u64,
    /// Pages read ahead of a sequential scan and not asked for yet.
    pub readahead_pages_max: usize,
    /// Connections of backends to the page broker.
    pub backends_max: usize,
    /// How long the server may take for a clean stop before it is killed, in milliseconds.
    pub stop_ms_max: u64,
    /// How long the volume may take to open before the attempt is given up and begun again, in milliseconds.
    pub opening_ms_max: u64,
    /// How long a page read may take, all copies tried, before the backend gets an error, in milliseconds.
    pub page_read_ms_max: u64,
    /// How long one copy may take for a page before a second copy is asked as well, in milliseconds.
    pub hedge_ms: u64,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            window_bytes_max: 64 << 20,
            small_flushes_max: 1,
            full_lag_ms_max: 2,
            flush_bytes_max: 1 << 20,
            retained_bytes_max: 128 << 20,
            readahead_pages_max: 4096,
            backends_max: 2000,
            stop_ms_max: 20_000,
            opening_ms_max: 10_000,
            page_read_ms_max: 60_000,
            hedge_ms: 100,
        }
    }
}

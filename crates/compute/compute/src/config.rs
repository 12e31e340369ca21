//! The configuration of an instance process of any engine.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use global_state::protocol::SOCKET_EXTENSION;
use host_link::HostLink;
use metadata_store::Client;
use node_link::Caller;
use serde::{Deserialize, Serialize};
use volume::{SegmentKinds, ShipperLimits};

use crate::latency::Hedge;
use crate::saved_volume::SavedVolume;
use crate::topology::Topology;
use crate::writer_group::WriterGroup;

/// Readers of one volume.
pub const READERS_MAX: usize = 15;
/// How long the writer works on an upgrade to another major version before it continues with the old one.
pub const UPGRADE_TIME_MAX: Duration = Duration::from_secs(3600);
/// The flushes of 128 pages that a load keeps in memory until the storage nodes have them.
pub const LOAD_FLUSHES_MAX: usize = 32;

/// The default rate of seeding and catch-ups in a global database, which is about half of a gigabit link.
pub const TRANSFER_BYTES_PER_SECOND_DEFAULT: u64 = 64 << 20;
/// The lowest such rate.
pub const TRANSFER_BYTES_PER_SECOND_MIN: u64 = 64 << 10;
/// The scans of parallel query that one instance relays to the storage nodes. Further ones read their pages.
pub const SCANS_MAX: usize = 256;
/// The memory for their contexts, and for answers that their backends have not taken yet.
pub const SCAN_MEMORY_BYTES_MAX: usize = 64 << 20;
/// The unanswered commands of one scan.
pub const SCAN_COMMANDS_MAX: usize = 32;
/// The requests of all scans that one instance has at the storage nodes. Further ones wait.
pub const SCAN_REQUESTS_MAX: usize = 24;
/// The unanswered requests at which a node gets no further one. They include those of cancelled scans.
pub const NODE_SCAN_REQUESTS_MAX: usize = SCAN_REQUESTS_MAX;
/// The time after which a request is declined, so that the backend reads its pages.
pub const SCAN_REQUEST_TIME_MAX: Duration = Duration::from_secs(10);

/// Which instances are readers, asked anew each time: they come and go while the writer runs.
#[derive(Clone, Default)]
pub struct Readers(Option<Arc<dyn Fn() -> io::Result<Vec<String>> + Send + Sync>>);

impl Readers {
    /// Those that `names` answers with.
    pub fn known_to(names: impl Fn() -> io::Result<Vec<String>> + Send + Sync + 'static) -> Readers {
        Readers(Some(Arc::new(names)))
    }

    /// Their names.
    pub fn names(&self) -> io::Result<Vec<String>> {
        self.0.as_ref().map_or(Ok(Vec::new()), |names| names())
    }
}

impl fmt::Debug for Readers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Readers")
    }
}

/// Reads how many bytes a second seeding and catch-ups may download.
#[derive(Clone, Default)]
pub struct TransferRate(Option<Arc<dyn Fn() -> io::Result<u64> + Send + Sync>>);

impl TransferRate {
    /// The function is called for each part of a transfer.
    pub fn new(read: impl Fn() -> io::Result<u64> + Send + Sync + 'static) -> TransferRate {
        TransferRate(Some(Arc::new(read)))
    }

    pub(crate) fn bytes_per_second(&self) -> io::Result<u64> {
        let rate = self
            .0
            .as_ref()
            .map_or(Ok(TRANSFER_BYTES_PER_SECOND_DEFAULT), |read| read())?;
        Ok(rate.max(TRANSFER_BYTES_PER_SECOND_MIN))
    }
}

impl fmt::Debug for TransferRate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TransferRate")
    }
}

/// When a cluster pauses, according to its desired state.
pub struct PauseSettings {
    /// The idle time.
    pub after: Duration,
    /// The readers that are meant to run.
    pub readers: Vec<String>,
    /// What in that state prevents a pause, as short phrases.
    pub obstacles: Vec<String>,
}

/// Reads the current [`PauseSettings`]. A cluster without any never pauses.
#[derive(Clone, Default)]
pub struct PausePolicy(Option<Arc<dyn Fn() -> io::Result<Option<PauseSettings>> + Send + Sync>>);

impl PausePolicy {
    /// The function is called about once a second.
    pub fn new(read: impl Fn() -> io::Result<Option<PauseSettings>> + Send + Sync + 'static) -> PausePolicy {
        PausePolicy(Some(Arc::new(read)))
    }

    pub(crate) fn read(&self) -> io::Result<Option<PauseSettings>> {
        self.0.as_ref().map_or(Ok(None), |read| read())
    }
}

impl fmt::Debug for PausePolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PausePolicy")
    }
}

/// The file that lists the hosts. It exists only if there are several, and may appear while the instance runs.
#[derive(Clone, Debug, Default)]
pub struct HostsFile(pub PathBuf);

impl HostsFile {
    /// Whether the cluster spans hosts. In doubt it does, which is the safe answer.
    pub(crate) fn exists(&self) -> bool {
        self.0.try_exists().unwrap_or(true)
    }
}

/// What an instance needs from its directory to take part in a global database. Every call reads the current files.
pub trait Site: fmt::Debug + Send + Sync {
    /// Whether this host knows the cluster as a member. The metadata store decides, and may be ahead.
    fn is_member(&self) -> bool;

    /// The name of this host.
    fn host(&self) -> io::Result<String>;

    /// The host of each storage node.
    fn storage_hosts(&self) -> io::Result<BTreeMap<String, String>>;

    /// Connects to other regions.
    fn link(&self) -> HostLink;

    /// Does nothing unless a test has asked for a crash at this step.
    fn crash_point(&self, name: &str);
}

/// One instance.
pub struct Instance {
    /// Such as `instance-1`.
    pub name: String,
    /// Where its server listens.
    pub address: String,
    /// Who it is to storage nodes.
    pub caller: Caller,
    /// The control process, for its cluster.
    pub control: Client,
    /// It makes an empty volume if the cluster has none. A further cluster gets its volume before its first instance.
    pub makes_volume: bool,
    /// Its cluster is being created beside others, so volumes on the storage nodes are no sign of a lost metadata store.
    pub expects_other_volumes: bool,
    /// It holds the volume of a stopped cluster, and starts no server.
    pub is_keeper: bool,
    /// Its servers' local files are encrypted.
    pub encrypts_local_files: bool,
    /// When its cluster pauses.
    pub pause_policy: PausePolicy,
    /// Its directory, unless it runs without one.
    pub site: Option<Arc<dyn Site>>,
    /// The other writers, if its cluster has several.
    pub group: Option<Box<dyn WriterGroup>>,
    /// The folder with its server's files.
    pub folder: PathBuf,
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
    /// How fast it may copy another region's volume.
    pub transfer_rate: TransferRate,
    /// The cluster's readers; it may be one of them.
    pub readers: Readers,
    /// Tells whether the read lease is in force.
    pub hosts: HostsFile,
    /// The last descriptor that it has seen as a reader.
    pub saved_volume: SavedVolume,
    /// Those that take part just now.
    pub topology: Rc<Topology>,
}

impl Instance {
    /// The control process behind a socket, for the cluster of this key.
    pub fn control_of(socket: &Path, cluster_key: Option<String>) -> Client {
        Client::new(socket).of_cluster(cluster_key)
    }

    /// Where the epoch holder of this name serves [`global_state::protocol`].
    pub(crate) fn global_socket(&self, holder: &str) -> PathBuf {
        self.feed_socket(holder).with_extension(SOCKET_EXTENSION)
    }

    /// Where the writer of this name feeds readers.
    pub(crate) fn feed_socket(&self, writer: &str) -> PathBuf {
        feed_socket(&self.status_socket, writer)
    }
}

/// Where the writer of this name feeds readers: beside the status socket of any instance.
pub fn feed_socket(status_socket: &Path, writer: &str) -> PathBuf {
    status_socket.with_file_name(format!("{writer}.feed"))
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
    /// The longest delay between two flushes by which a busy writer groups commits, in milliseconds. 0 disables it.
    /// The default is not stored, because earlier versions refuse the field after a rollback.
    #[serde(skip_serializing_if = "is_default_commit_delay")]
    pub commit_delay_ms_max: u64,
    /// By how many milliseconds the slowest full copy may follow the fastest on average, while tails get small flushes only every
    /// 50 ms. 0: tails get every flush at once.
    pub full_lag_ms_max: u64,
    /// Log of one flush, in bytes; a longer record travels in fragments.
    pub flush_bytes_max: usize,
    /// Sent batches kept for copies that are behind, in bytes. A copy further behind catches up from its peers.
    pub retained_bytes_max: u64,
    /// Pages read ahead of a sequential scan and not asked for yet.
    pub readahead_pages_max: usize,
    /// Threads that read pages for the server. There are no more than CPUs, and at least one.
    pub read_threads_max: usize,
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
    /// Between hosts, `small_flushes_max` and `hedge_ms` follow the measured round trip while they have their default values.
    pub follow_round_trip: bool,
    /// How long the writer keeps old versions for a reader that is silent, in milliseconds.
    pub hold_lease_ms: u64,
    /// How far behind a reader or a secondary region may be for the writer to keep them, in bytes of log.
    pub hold_bytes_max: u64,
    /// How long a reader may take to replay the end of the log and take writes before it is started anew, in milliseconds.
    pub promotion_ms_max: u64,
}

fn is_default_commit_delay(ms: &u64) -> bool {
    *ms == Limits::default().commit_delay_ms_max
}

impl Limits {
    pub(crate) fn hedge(&self) -> Hedge {
        Hedge {
            delay: Duration::from_millis(self.hedge_ms),
            follows_round_trip: self.follow_round_trip && self.hedge_ms == Limits::default().hedge_ms,
        }
    }

    pub(crate) fn flushes_follow_round_trip(&self) -> bool {
        self.follow_round_trip && self.small_flushes_max == Limits::default().small_flushes_max
    }

    pub(crate) fn of_shipper(&self) -> ShipperLimits {
        ShipperLimits {
            window_bytes_max: self.window_bytes_max,
            small_flushes_max: self.small_flushes_max,
            full_lag_max: Duration::from_millis(self.full_lag_ms_max),
            retained_bytes_max: self.retained_bytes_max,
        }
    }
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            window_bytes_max: 64 << 20,
            small_flushes_max: 1,
            commit_delay_ms_max: 8,
            full_lag_ms_max: 2,
            flush_bytes_max: 1 << 20,
            retained_bytes_max: 128 << 20,
            readahead_pages_max: 4096,
            read_threads_max: 8,
            backends_max: 2000,
            stop_ms_max: 20_000,
            opening_ms_max: 10_000,
            page_read_ms_max: 60_000,
            hedge_ms: 100,
            follow_round_trip: true,
            hold_lease_ms: 30_000,
            hold_bytes_max: 4 << 30,
            promotion_ms_max: 5_000,
        }
    }
}

//! The limits of logical replication.

/// The slots that users can create. The log shipper has one more.
pub const SLOTS_MAX: usize = 20;
/// A consumer is refused while this many replication connections exist, including those of the instance process.
pub const CONNECTIONS_MAX: usize = 30;
/// `max_wal_senders`, which leaves room for the instance process.
pub const SENDERS_MAX: usize = CONNECTIONS_MAX + 10;
/// The WAL that stays in the writer's local files for a slot. Older WAL is read from the volume.
pub const LOCAL_WAL_BYTES_MAX: u64 = 256 << 20;
/// A slot is invalidated if it needs more mappings of rewritten catalogs, which each instance process keeps in memory.
pub const MAPPING_BYTES_MAX: u64 = 64 << 20;
/// The mappings that are removed with one WAL record, so that its flush stays small.
pub(crate) const REMOVALS_MAX: usize = 1000;

//! The capacity that the agent has assigned to a serverless instance: a number of bytes in `DIR/run/NAME.capacity`.
//!
//! The file outlives both processes, so an instance keeps its size while the agent is down.

use std::fmt;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::memory::{Room, sharers_count};
use crate::metrics::{RESIZE_SECONDS, RESIZES};

/// How often a running server's instance reads its file.
pub const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The least capacity.
pub const CAPACITY_BYTES_MIN: u64 = 1 << 30;
const ACU_BYTES: u128 = 2 << 30;

/// The capacity of this process's servers over time.
static USED_ACU_MICROSECONDS: AtomicU64 = AtomicU64::new(0);

/// The whole ACU-seconds that this process's servers have used.
pub(crate) fn used_acu_seconds() -> u64 {
    USED_ACU_MICROSECONDS.load(Ordering::Relaxed) / 1_000_000
}

/// The file of one instance. An instance of a fixed size has none.
#[derive(Clone, Debug)]
pub struct CapacityFile(PathBuf);

impl CapacityFile {
    /// The file of the instance with this status socket.
    pub fn beside(status_socket: &Path) -> CapacityFile {
        CapacityFile(status_socket.with_extension("capacity"))
    }

    /// The memory from which the server's buffers and caches are sized.
    pub fn read(&self) -> io::Result<Option<u64>> {
        match std::fs::read_to_string(&self.0) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            // The file is not synced, so a loss of power may leave it empty.
            text => Ok(text?.trim().parse().ok()),
        }
    }

    /// Replaces the file atomically, or removes it.
    pub fn write(&self, bytes: Option<u64>) -> io::Result<()> {
        let Some(bytes) = bytes else {
            return match std::fs::remove_file(&self.0) {
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
                removed => removed,
            };
        };
        let next = self.0.with_extension("next-capacity");
        std::fs::write(&next, format!("{bytes}\n"))?;
        std::fs::rename(next, &self.0)
    }
}

/// The maximum of the cluster's capacity range. It is read again each time, because it changes while the process runs.
#[derive(Clone, Default)]
pub struct RangeMax(Option<Arc<dyn Fn() -> Option<u64> + Send + Sync>>);

impl RangeMax {
    /// `bytes` returns nothing for a cluster without a range.
    pub fn known_to(bytes: impl Fn() -> Option<u64> + Send + Sync + 'static) -> RangeMax {
        RangeMax(Some(Arc::new(bytes)))
    }

    /// The maximum, as far as this host has that much memory.
    pub fn usable_bytes(&self) -> Option<u64> {
        Some(self.0.as_ref()?()?.min(Room::spare_bytes()))
    }

    /// The memory from which the buffers of a new server without a fixed class are sized.
    pub fn starting_bytes(&self, is_additional: bool) -> u64 {
        let share = Room::spare_bytes() / sharers_count(is_additional) as u64;
        share.max(self.usable_bytes().unwrap_or(0))
    }
}

impl fmt::Debug for RangeMax {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RangeMax")
    }
}

/// The capacity that one server should have, and the one that it has. `None` is a fixed size.
pub struct Assignment {
    file: CapacityFile,
    is_unreadable: bool,
    wanted: Option<u64>,
    wanted_since: Instant,
    applied: Option<u64>,
    metered_until: Instant,
}

impl Assignment {
    /// For a server that starts now.
    pub fn new(file: CapacityFile) -> Assignment {
        let mut assignment = Assignment {
            file,
            is_unreadable: false,
            wanted: None,
            wanted_since: Instant::now(),
            applied: None,
            metered_until: Instant::now(),
        };
        assignment.applied = assignment.read();
        assignment
    }

    /// Reads the capacity that the server should have. While the file is unreadable, the last one stays.
    pub fn read(&mut self) -> Option<u64> {
        self.meter();
        let read = self.file.read();
        match &read {
            Ok(wanted) if *wanted != self.wanted => (self.wanted, self.wanted_since) = (*wanted, Instant::now()),
            Err(error) if !self.is_unreadable => tracing::warn!(%error, "capacity.read: the server keeps its size"),
            _ => {}
        }
        self.is_unreadable = read.is_err();
        self.wanted
    }

    /// The capacity for which the server is sized.
    pub fn applied(&self) -> Option<u64> {
        self.applied
    }

    /// The server has the sizes for the capacity that was read last.
    pub fn note_applied(&mut self) {
        if self.applied != self.wanted {
            self.meter();
            let shrinks = self.wanted.unwrap_or(u64::MAX) < self.applied.unwrap_or(u64::MAX);
            let took = self.wanted_since.elapsed();
            RESIZES.add(usize::from(shrinks), 1);
            RESIZE_SECONDS.observe_duration(took);
            tracing::info!(capacity_bytes = self.wanted, ?took, "memory.resize");
            self.applied = self.wanted;
        }
    }

    /// Adds the time since the last call to the used capacity. A paused instance has no assignment, and therefore uses none.
    fn meter(&mut self) {
        let since = std::mem::replace(&mut self.metered_until, Instant::now());
        let used = (self.metered_until - since).as_micros() * u128::from(self.applied.unwrap_or(0)) / ACU_BYTES;
        USED_ACU_MICROSECONDS.fetch_add(used as u64, Ordering::Relaxed);
    }
}

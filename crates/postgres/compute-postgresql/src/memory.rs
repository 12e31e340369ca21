//! What PostgreSQL's buffers and the page cache take of the host's memory if nobody says, and when the cache gives some back.
//!
//! A hit in shared buffers costs a tenth of one in the cache, but PostgreSQL looks at every buffer when it drops or cuts a table. So
//! the buffers stay small beside the cache.

use std::sync::{Mutex, PoisonError};

use compute::memory::{Room, sharers_count};
use page_cache::sizing::{CACHE_PARTS, Sizes};
use units::PAGE_BYTES;

use crate::config::InstanceConfig;

const MIB: u64 = 1 << 20;
/// PostgreSQL's own default.
const BUFFERS_BYTES_MIN: u64 = 128 * MIB;
const BUFFERS_BYTES_MAX: u64 = 8192 * MIB;
const CACHE_BYTES_MIN: u64 = 64 * MIB;

/// The usable memory of the fixed class with which this process has started its latest server. Maintenance threads read it too.
static STARTING_CLASS_BYTES: Mutex<Option<u64>> = Mutex::new(None);

/// Settings that users may change like any other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct MemorySettings {
    buffers_bytes: u64,
    cache_bytes: u64,
}

impl MemorySettings {
    /// For this host; for a small one if it cannot be asked.
    pub(crate) fn of_host() -> MemorySettings {
        MemorySettings::for_bytes(Room::spare_bytes())
    }

    /// For the writer of an instance's cluster, or for one of several readers. A serverless instance gets at least the buffers for the
    /// maximum of its range. The page cache does not depend on the range, because a server keeps only a cache of its own size.
    pub(crate) fn of(config: &InstanceConfig, servers_count: usize) -> MemorySettings {
        let sharers_count = sharers_count(config.cluster_key.is_some()) * servers_count.max(1);
        let fixed = MemorySettings::of_host().shared_by(sharers_count);
        let serverless = MemorySettings::for_bytes(config.range_max.usable_bytes().unwrap_or(0));
        MemorySettings {
            buffers_bytes: fixed.buffers_bytes.max(serverless.buffers_bytes),
            ..fixed
        }
    }

    /// For a server that may use this much memory.
    pub(crate) fn for_bytes(free: u64) -> MemorySettings {
        MemorySettings {
            buffers_bytes: (free / 16).clamp(BUFFERS_BYTES_MIN, BUFFERS_BYTES_MAX),
            cache_bytes: (free / 4).max(CACHE_BYTES_MIN),
        }
    }

    /// For one of so many servers that have about these buffers together. The page cache keeps its size: it gives back what the host
    /// needs, and a reader uses a part of it until it is promoted.
    fn shared_by(self, servers_count: usize) -> MemorySettings {
        let count = servers_count.max(1) as u64;
        MemorySettings {
            buffers_bytes: (self.buffers_bytes / count).max(BUFFERS_BYTES_MIN),
            ..self
        }
    }

    /// In pages.
    pub(crate) fn sizes(self) -> Sizes {
        let pages = |bytes| u32::try_from(bytes / PAGE_BYTES as u64).unwrap_or(u32::MAX);
        Sizes {
            buffer_pages: pages(self.buffers_bytes),
            cache_pages: pages(self.cache_bytes),
        }
    }

    /// As lines of a settings file.
    pub(crate) fn lines(self) -> String {
        let [buffers, cache] = [self.buffers_bytes, self.cache_bytes].map(|bytes| bytes / MIB);
        format!(
            "shared_buffers = {buffers}MB\nborealis.cache_size = {cache}MB\neffective_cache_size = {}MB\n",
            buffers + cache
        )
    }
}

pub(crate) fn note_starting_class(bytes: Option<u64>) {
    *STARTING_CLASS_BYTES.lock().unwrap_or_else(PoisonError::into_inner) = bytes;
}

pub(crate) fn starting_class_bytes() -> Option<u64> {
    *STARTING_CLASS_BYTES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// How many parts of the page cache may be used, each of which takes `part_bytes`, if `parts` are now: fewer at once when
/// memory is short, one more at a time when there is plenty.
pub(crate) fn cache_parts(room: Room, parts: u32, part_bytes: u64) -> u32 {
    let short = room.bytes / 16;
    if room.available < short {
        let wanted = (short - room.available).div_ceil(part_bytes.max(1));
        u64::from(parts).saturating_sub(wanted).max(1) as u32
    } else if room.bytes / 8 + part_bytes < room.available {
        (parts + 1).min(CACHE_PARTS)
    } else {
        parts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1024 * MIB;

    #[test]
    fn the_cache_gives_back_what_is_short_and_takes_it_again_slowly() {
        let parts = |available, parts| {
            let room = Room { bytes: 1600, available };
            cache_parts(room, parts, 25)
        };
        assert_eq!(parts(100, 16), 16, "just enough");
        assert_eq!(parts(99, 16), 15);
        assert_eq!(parts(0, 16), 12);
        assert_eq!(parts(0, 3), 1, "never all");
        assert_eq!(parts(150, 12), 12);
        assert_eq!(parts(226, 12), 13);
        assert_eq!(parts(1500, 16), 16);
    }

    #[test]
    fn a_small_host_gets_what_postgresql_would_take() {
        let lines = |bytes| MemorySettings::for_bytes(bytes).lines();
        let least = "shared_buffers = 128MB\nborealis.cache_size = 64MB\neffective_cache_size = 192MB\n";
        assert_eq!(lines(0), least);
        assert_eq!(lines(GIB / 4), least);
        assert_eq!(
            lines(16 * GIB),
            "shared_buffers = 1024MB\nborealis.cache_size = 4096MB\neffective_cache_size = 5120MB\n"
        );
    }
}

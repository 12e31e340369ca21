//! What PostgreSQL's buffers and the page cache take of the host's memory if nobody says, and when the cache gives some back.
//!
//! A hit in shared buffers costs a tenth of one in the cache, but PostgreSQL looks at every buffer when it drops or cuts a table. So
//! the buffers stay small beside the cache.

use compute::memory::{Room, sharers_count};

use crate::config::InstanceConfig;

const MIB: u64 = 1 << 20;
/// PostgreSQL's own default.
const BUFFERS_BYTES_MIN: u64 = 128 * MIB;
const BUFFERS_BYTES_MAX: u64 = 8192 * MIB;
const CACHE_BYTES_MIN: u64 = 64 * MIB;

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

    /// For the writer of an instance's cluster.
    pub(crate) fn of(config: &InstanceConfig) -> MemorySettings {
        MemorySettings::of_host().shared_by(sharers_count(config.cluster_key.is_some()))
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
    pub(crate) fn shared_by(self, servers_count: usize) -> MemorySettings {
        let count = servers_count.max(1) as u64;
        MemorySettings {
            buffers_bytes: (self.buffers_bytes / count).max(BUFFERS_BYTES_MIN),
            ..self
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

/// How many ways of the page cache's sets may be used, each of which takes `way_bytes`, if `ways` are now: fewer at once when
/// memory is short, one more at a time when there is plenty.
pub(crate) fn ways(room: Room, ways: usize, way_bytes: u64) -> usize {
    let short = room.bytes / 16;
    if room.available < short {
        let wanted = (short - room.available).div_ceil(way_bytes.max(1)) as usize;
        ways.saturating_sub(wanted).max(1)
    } else if room.bytes / 8 + way_bytes < room.available {
        (ways + 1).min(page_cache::WAYS)
    } else {
        ways
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1024 * MIB;

    #[test]
    fn the_cache_gives_back_what_is_short_and_takes_it_again_slowly() {
        let ways = |available, ways| {
            let room = Room { bytes: 1600, available };
            super::ways(room, ways, 25)
        };
        assert_eq!(ways(100, 16), 16, "just enough");
        assert_eq!(ways(99, 16), 15);
        assert_eq!(ways(0, 16), 12);
        assert_eq!(ways(0, 3), 1, "never all");
        assert_eq!(ways(150, 12), 12);
        assert_eq!(ways(226, 12), 13);
        assert_eq!(ways(1500, 16), 16);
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

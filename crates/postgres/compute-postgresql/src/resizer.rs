//! Keeps the buffers and the page cache of a running PostgreSQL at the sizes for its capacity and for the host's free memory.
//!
//! It publishes numbered requests (`page_cache::sizing`), and logs in until the server reports the latest one as complete.

use std::fs::File;
use std::io;
use std::time::{Duration, Instant};

use compute::capacity::{Assignment, CAPACITY_BYTES_MIN, CapacityFile, POLL_INTERVAL};
use compute::memory::Room;
use compute::status::{CacheStatus, InstanceState, InstanceStatus, MemoryStatus, ParallelQueryStatus};
use compute::task::Task;
use page_cache::scan_counters::{HAND_BACK_REASONS, ScanCounts};
use page_cache::sizing::{CACHE_PARTS, LOGIN, Report, Request, Shared, Sizes};
use units::PAGE_BYTES;

use crate::cache::{self, Cache};
use crate::config::InstanceConfig;
use crate::memory::{self, MemorySettings};
use crate::replication::{Walsender, knock};

/// How often the host's free memory is read, and the page cache of an instance of a fixed size.
const HOST_INTERVAL: Duration = Duration::from_secs(1);
/// The longest pause between two attempts at a resize that pinned buffers delay.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(2);

/// The sizes of one run of PostgreSQL.
pub(crate) struct Resizer {
    file: File,
    walsender: Walsender,
    assignment: Assignment,
    capacity_bytes_max: u64,
    /// The share of the page cache that the host has memory for.
    available_parts: u32,
    /// The share of a server of a fixed size. A reader divides the memory of one cache with the others.
    fixed_parts: u32,
    /// The latest request, unless it has to be published again.
    request: Option<Request>,
    number: u32,
    login: Option<Task>,
    retry_pause: Duration,
    next_login: Instant,
    next_poll: Instant,
    next_host_poll: Instant,
}

impl Resizer {
    /// Publishes the request with which the server starts.
    pub(crate) fn new(config: &InstanceConfig, walsender: Walsender, sharers_count: usize) -> io::Result<Resizer> {
        let file = cache::sealed_memory("borealis-sizing", size_of::<Shared>())?;
        let (now, starting_bytes) = (
            Instant::now(),
            memory::starting_class_bytes().unwrap_or_else(Room::spare_bytes),
        );
        let mut resizer = Resizer {
            file,
            walsender,
            assignment: Assignment::new(CapacityFile::beside(&config.status_socket())),
            capacity_bytes_max: starting_bytes.max(CAPACITY_BYTES_MIN),
            available_parts: CACHE_PARTS,
            fixed_parts: (CACHE_PARTS / sharers_count.max(1) as u32).max(1),
            request: None,
            number: 0,
            login: None,
            retry_pause: POLL_INTERVAL,
            next_login: now,
            next_poll: now,
            next_host_poll: now + HOST_INTERVAL,
        };
        resizer.publish()?;
        Ok(resizer)
    }

    /// Where PostgreSQL finds the requests.
    pub(crate) fn path(&self) -> String {
        cache::path_of(&self.file)
    }

    /// Requests a writer's share of the page cache, before the reader takes the last writer's cache over.
    pub(crate) fn prepare_promotion(&mut self) {
        self.fixed_parts = CACHE_PARTS;
        if let Err(error) = self.publish() {
            tracing::warn!(%error, "memory.resize");
        }
    }

    /// Repeats a request that has limits, because the last writer's cache may exceed them.
    pub(crate) fn finish_promotion(&mut self) {
        self.request.take_if(|request| *request != Request::UNLIMITED);
    }

    /// Follows the capacity, and reports the memory, the backends and the scans.
    pub(crate) fn tick(&mut self, cache: &Cache, status: &mut InstanceStatus) {
        let now = Instant::now();
        // A failover compares the caches of readers, also of one that has just opened.
        let is_urgent =
            status.cache.is_none() || status.memory.is_none() || self.login.as_ref().is_some_and(Task::is_finished);
        if is_urgent || self.next_poll <= now {
            self.next_poll = now + POLL_INTERVAL;
            if let Err(error) = self.poll(cache, status) {
                tracing::warn!(%error, "memory.resize");
            }
        }
    }

    fn poll(&mut self, cache: &Cache, status: &mut InstanceStatus) -> io::Result<()> {
        self.login.take_if(|login| login.is_finished());
        let (request, now) = (self.publish()?, Instant::now());
        let Some(report) = Report::read(&self.file)? else {
            (status.cache, status.memory, status.backends) = (cache.status(), None, 0);
            return Ok(());
        };
        let is_serverless = self.assignment.applied().is_some() || request.sizes != Sizes::UNLIMITED;
        if report.completed == self.number {
            self.assignment.note_applied();
        } else if self.login.is_none() && self.next_login <= now && status.state == InstanceState::Available {
            self.login = Some(Task::spawn(knock(self.walsender.clone(), LOGIN)));
            self.next_login = now + self.retry_pause;
            self.retry_pause = RETRY_PAUSE_MAX.min(2 * self.retry_pause);
        }
        let sizes = request.sizes.within(report.max);
        if is_serverless || status.cache.is_none() || self.next_host_poll <= now {
            status.cache = cache.status().map(|cache| CacheStatus {
                size_bytes: cache.size_bytes.min(bytes(sizes.cache_pages)),
                ..cache
            });
        }
        if self.next_host_poll <= now {
            self.next_host_poll = now + HOST_INTERVAL;
            self.follow_host(request.cache_parts, bytes(sizes.cache_pages));
        }
        let (cacheable_bytes, cached_bytes) =
            occupancy(bytes(sizes.buffer_pages), &status.cache.clone().unwrap_or_default());
        status.backends = report.backends.into();
        status.parallel_query = Some(parallel_query_status(report.scans));
        status.memory = Some(MemoryStatus {
            capacity_bytes: self.assignment.applied(),
            capacity_bytes_max: self.capacity_bytes_max,
            cacheable_bytes,
            cached_bytes,
        });
        Ok(())
    }

    /// Reads the capacity, and publishes the request for it if that is a new one.
    fn publish(&mut self) -> io::Result<Request> {
        let (sizes, parts) = match self.assignment.read() {
            Some(bytes) => (MemorySettings::for_bytes(bytes).sizes(), CACHE_PARTS),
            None => (Sizes::UNLIMITED, self.fixed_parts),
        };
        let request = Request {
            sizes,
            cache_parts: parts.min(self.available_parts),
        };
        if self.request != Some(request) {
            self.number = self.number.wrapping_add(1);
            request.write(self.number, &self.file)?;
            self.request = Some(request);
            (self.next_login, self.retry_pause) = (Instant::now(), POLL_INTERVAL);
        }
        Ok(request)
    }

    /// Adapts the share of a page cache of this size to the host's free memory.
    fn follow_host(&mut self, used_parts: u32, cache_bytes: u64) {
        let Some(room) = Room::of_host() else { return };
        let next = |parts| memory::cache_parts(room, parts, cache_bytes / u64::from(CACHE_PARTS));
        self.available_parts = match next(used_parts) {
            parts if parts < used_parts => {
                tracing::info!(parts, of = CACHE_PARTS, "cache.shrink: memory is short on this host");
                parts
            }
            _ => next(self.available_parts),
        };
    }
}

fn parallel_query_status(counts: ScanCounts) -> ParallelQueryStatus {
    let reasons = HAND_BACK_REASONS.into_iter().map(str::to_owned);
    ParallelQueryStatus {
        scans: counts.scans,
        local_pages: counts.local_pages,
        storage_pages: counts.storage_pages,
        handed_back_pages: reasons.zip(counts.handed_back_pages).collect(),
        declined_pages: counts.declined_pages,
        storage_bytes: counts.storage_bytes,
        bloom_filtered_rows: counts.bloom_filtered_rows,
    }
}

fn bytes(pages: u32) -> u64 {
    u64::from(pages) * PAGE_BYTES as u64
}

/// How much distinct data the server can hold, and how much it holds. The page cache also has the pages that are in shared buffers,
/// so only the larger of the two counts. Each miss of the cache has filled a buffer.
fn occupancy(buffers_bytes: u64, cache: &CacheStatus) -> (u64, u64) {
    let (cacheable, cached) = match cache.size_bytes < buffers_bytes {
        true => (
            buffers_bytes,
            cache.used_bytes.max(cache.misses.saturating_mul(PAGE_BYTES as u64)),
        ),
        false => (cache.size_bytes, cache.used_bytes),
    };
    (cacheable, cached.min(cacheable))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_larger_cache_counts_and_no_report_exceeds_it() {
        let cache = |size_bytes, used_bytes, misses| CacheStatus {
            size_bytes,
            used_bytes,
            misses,
            ..CacheStatus::default()
        };
        assert_eq!(occupancy(100, &cache(400, 300, 9)), (400, 300));
        assert_eq!(occupancy(100, &cache(400, u64::MAX, 0)), (400, 400));
        assert_eq!(occupancy(bytes(10), &cache(400, 400, 3)), (bytes(10), bytes(3)));
        assert_eq!(occupancy(bytes(10), &cache(400, 400, u64::MAX)), (bytes(10), bytes(10)));
    }
}

//! Applies the requested sizes to shared buffers and the page cache.
//!
//! The postmaster applies the first request. For each later one the instance process logs in, and repeats that until the request is
//! complete, so no process or worker slot is taken between resizes.

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use page_cache::sizing::Request;

use crate::memory::{buffers, cache_memory, huge_pages, sizing};

/// Most pins last for microseconds, so one login tries several times.
const ATTEMPTS_MAX: u32 = 4;
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// Limits the memory before any of it is used. Runs in the postmaster.
pub fn start() {
    let number = sizing::shared().map(|shared| shared.requested.load(SeqCst));
    let (request, max) = (sizing::request(), sizing::max());
    let limits = request.limits(max);
    cache_memory::set_limit(limits.cache_pages);
    let Some((shared, number)) = sizing::shared().zip(number) else {
        return;
    };
    if request == Request::UNLIMITED {
        shared.completed.store(number, SeqCst);
    } else {
        // The request stays incomplete, because the previous server may have left more pages in the cache.
        resize_buffers(limits.buffer_pages, || true);
    }
    shared.note_start(max);
}

/// Works on the latest request. It needs a transaction.
pub fn apply() {
    let Some(shared) = sizing::shared() else { return };
    for _ in 0..ATTEMPTS_MAX {
        let (number, limits) = (shared.requested.load(SeqCst), sizing::limits());
        let is_wanted = || shared.requested.load(SeqCst) == number;
        // The quicker step comes first: adding buffers moves no page, and shrinking the cache writes none.
        let shrinks = limits.cache_pages < cache_memory::limit();
        if shrinks {
            // The cache has not seen the hits in shared buffers, so it would take the hottest pages for cold ones.
            for key in buffers::hot_pages() {
                cache_memory::with_partition(&key, |tiers| tiers.memory.touch(&key));
            }
            resize_cache(limits.cache_pages);
        }
        let is_complete = resize_buffers(limits.buffer_pages, is_wanted);
        if !shrinks {
            resize_cache(limits.cache_pages);
        }
        if is_complete {
            return shared.completed.store(number, SeqCst);
        }
        std::thread::sleep(RETRY_PAUSE);
    }
}

/// A partition takes the new limit when any process enters it.
fn resize_cache(limit: u32) {
    cache_memory::set_limit(limit);
    cache_memory::for_all_partitions(|_| {});
}

/// Reserved huge pages stay in use. A released one would lose its reservation, and the next access could end with `SIGBUS`.
fn resize_buffers(limit: u32, is_wanted: impl Fn() -> bool) -> bool {
    !huge_pages::is_ordinary_memory() || buffers::resize(limit as usize, is_wanted)
}

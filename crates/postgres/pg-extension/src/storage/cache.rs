//! Pages that were read or written, beside shared buffers: most reads need no other process.
//!
//! Unlike the overlay it may forget any page at any time. The process that writes a page stores it here, so it is as new as a file of stock
//! PostgreSQL's would be; `page_cache` says what that is worth after a crash.
//!
//! Invariant: what is here of a block behind its fork's end is never read. `skip_to` in `storage_manager.rs` removes it
//! before the fork gets longer.

use std::ops::Range;

use page_cache::{Facts, Usage};
use units::{ForkKey, Lsn, PageKey};

use crate::memory::cache_memory::{adopted_at, cuts, for_all_partitions, with_partition};
use crate::server::{async_commits, log_position};
use crate::storage::overlay_retention::is_map;
use crate::storage::page::{self, PageBytes};
use crate::storage::{last_written, overlay};

pub use crate::memory::cache_memory::{pages_max, takes_over};

/// So many blocks are removed one by one; more are cut at once, which may cost others their pages.
const BLOCKS_REMOVED_SINGLY_MAX: u32 = 256;

/// Copies the page out, if it is here, and says whether redo made it.
pub fn read(key: &PageKey, page: &mut PageBytes) -> Option<bool> {
    with_partition(key, |tiers| tiers.read(key, page)).flatten()
}

fn store(key: PageKey, page: &PageBytes, facts: Facts) {
    with_partition(&key, |tiers| tiers.store(key, page, facts));
}

/// Stores a page that PostgreSQL writes, copied after the log stood at `inserted`: the backend that changes a page logs that afterwards, or
/// has it locked meanwhile. It is noted as written at `written`. A hint that it has tells of what is flushed by now,
/// or of a commit that has no quorum yet: an index entry is marked dead once its row is pruned, which waits for no flush.
///
/// A sequence gives values without logging them, since its last record is ahead of it: redo does not make this page, but one that no
/// value follows that was given before. Only from the next checkpoint on it counts as it is, as PostgreSQL's own files do (`nextval_internal`).
pub fn keep_written(key: PageKey, page: &PageBytes, inserted: Lsn, written: Lsn) {
    let facts = Facts {
        complete: if page::is_sequence(page) { Lsn::ZERO } else { inserted },
        through: log_position::flushed().max(written).max(async_commits::visible_end()),
        from_volume: false,
    };
    store(key, page, facts);
}

/// What a page is worth that the volume made with all log up to `needed` at least.
fn made(page: &PageBytes, needed: Lsn) -> Facts {
    let through = page::lsn(page).max(needed);
    Facts {
        complete: through,
        through,
        from_volume: true,
    }
}

/// Stores a page that the volume gave to the one process that may have it now.
pub fn keep_read(key: PageKey, page: &PageBytes, needed: Lsn) {
    store(key, page, made(page, needed));
}

/// Stores a page that nobody asked for yet, if none is here and nobody wrote a newer one since: it has all log up to `needed`.
/// The process that writes a page notes that first, and stores it then, so either is seen.
///
/// What the overlay has is not what the log makes of it, perhaps until it is logged: only then the volume's page is worth something. And
/// nobody notes when a page of a map changed: its log comes later, or tells of another page.
pub fn keep_ahead(key: PageKey, page: &PageBytes, needed: Lsn) {
    if is_map(key.fork) || overlay::has(&key) {
        return;
    }
    let facts = made(page, needed);
    with_partition(&key, |tiers| {
        if !tiers.has(&key) && last_written::needed(&key).max(adopted_at()) <= needed {
            tiers.store(key, page, facts);
        }
    });
}

/// Whether the page is here.
pub fn has(key: &PageKey) -> bool {
    with_partition(key, |tiers| tiers.has(key)).unwrap_or(false)
}

/// Whether the page is in memory, so that nobody is asked for it.
pub fn has_in_memory(key: &PageKey) -> bool {
    with_partition(key, |tiers| tiers.memory.facts(key, tiers.cuts).is_some()).unwrap_or(false)
}

/// The names of the pages in memory, and of those that the last server had there and the log has changed since.
pub fn names_in_memory() -> (Vec<PageKey>, Vec<PageKey>) {
    // Memory that is reserved costs nothing until it is used, and nobody waits for more of it while a partition is locked.
    let [mut names, mut outdated] = [0; 2].map(|_| Vec::with_capacity(pages_max().0));
    for_all_partitions(|tiers| {
        names.extend(tiers.memory.names(tiers.cuts));
        outdated.extend(tiers.memory.outdated(tiers.cuts));
    });
    (names, outdated)
}

/// Forgets a page.
pub fn remove(key: &PageKey) {
    with_partition(key, |tiers| tiers.remove(key));
}

/// Forgets these blocks of a fork, and perhaps those behind them. Takes no longer for more of them, and raises nothing.
pub fn remove_blocks(fork: ForkKey, blocks: Range<u32>) {
    if blocks.len() <= BLOCKS_REMOVED_SINGLY_MAX as usize {
        blocks.for_each(|block| remove(&fork.page(block)));
    } else if let Some(cuts) = cuts() {
        cuts.cut(fork, blocks.start);
    }
}

/// Forgets all pages of a database.
pub fn remove_database(database: u32) {
    if let Some(cuts) = cuts() {
        cuts.drop_database(database);
    }
}

/// How full it is, and how often it had a page since the server started: memory, and disk.
pub fn usage() -> (Usage, Usage) {
    let (mut memory, mut disk) = (Usage::default(), Usage::default());
    for_all_partitions(|tiers| {
        memory += tiers.memory.usage();
        disk += tiers.disk.as_ref().map_or_else(Usage::default, |disk| disk.usage());
    });
    (memory, disk)
}

//! Pages that the volume does not have yet, or that redo would not give back as they are.
//!
//! PostgreSQL evicts a page once its log is flushed *here*; the volume may have it later. And some things are in no log at
//! all: command ids of running transactions, cycle ids of a running VACUUM, the free space map, pages of an index that
//! is being built. Such pages stay here until that no longer matters: see `overlay_retention`.

use std::time::Duration;

use page_cache::Hashed;
use units::{ByteCount, ForkKey, Lsn, PageKey, RelationKey};

use crate::binding::PgSqlErrorCode;
use crate::configuration::settings;
use crate::memory::counters::count;
use crate::memory::shared_memory;
use crate::server::{errors, log_position};
use crate::storage::overlay_partition::{Keep, Spill, StoreError, Usage};
use crate::storage::overlay_retention::Retention;
use crate::storage::overlay_space::{self, WaitForRoom};
use crate::storage::page::PageBytes;
use crate::storage::spill_file::SpillFile;

/// A writer that finds no memory waits this often for the volume before it uses the spill file, this long each time.
const WAITS_MAX: u32 = 10;
const WAIT: Duration = Duration::from_millis(1);
/// How much log the volume may lack before writers wait for it.
const LAG_WITHOUT_WAITS_MAX: ByteCount = ByteCount(16 << 20);
/// A fork with more blocks than this is purged by looking at every entry instead of every block.
const BLOCKS_PURGED_SINGLY_MAX: u32 = 256;

/// Copies the page out, if it is kept.
pub fn read(key: &PageKey, page: &mut PageBytes) -> bool {
    match shared_memory::with_overlay(key.hashed(), |partition| partition.read(key, page, &SpillFile)) {
        Ok(found) => found,
        Err(error) => errors::raise(
            PgSqlErrorCode::ERRCODE_IO_ERROR,
            format!("cannot read {key} from {}: {error}", settings::spill_file()),
            "",
        ),
    }
}

/// Whether the page is kept.
pub fn has(key: &PageKey) -> bool {
    shared_memory::with_overlay(key.hashed(), |partition| partition.keep_of(key).is_some())
}

/// Keeps a page until the volume gives it back as it is: one that could be forgotten at once only takes an older one away.
pub fn store(key: PageKey, page: &PageBytes, keep: Keep) {
    if Retention::new().may_forget(&keep) {
        drop_at_once(&key);
    } else {
        insist(key, page, keep);
    }
}

/// Keeps a page, whatever the volume would give back.
pub fn insist(key: PageKey, page: &PageBytes, keep: Keep) {
    // A bulk builder's pages are often ahead of what is flushed, and would fill the overlay until a commit flushes.
    let mut flushes = 1;
    let mut waits = 0;
    let mut room = WaitForRoom::new();
    let mut at_last = false;
    loop {
        let spill: Option<&dyn Spill> = if waits == WAITS_MAX { Some(&SpillFile) } else { None };
        let mut retention = Retention::new();
        let stored = shared_memory::with_overlay(key.hashed(), |partition| {
            partition.store(key, page, keep, spill, &mut |keep| match at_last {
                false => retention.may_forget(keep),
                true => retention.may_forget_at_last(keep),
            })
        });
        match stored {
            Ok(()) => return,
            Err(StoreError::NoMemory) if flushes != 0 && keep.lsn > log_position::flushed().raw() => {
                flushes -= 1;
                log_position::flush(Lsn::from_raw(keep.lsn));
            }
            Err(StoreError::NoMemory) if lags(retention.durable()) && !overlay_space::is_critical() => {
                count(&shared_memory::counters().writer_waits);
                std::thread::sleep(WAIT);
                waits += 1;
            }
            Err(StoreError::NoMemory) => waits = WAITS_MAX,
            Err(StoreError::Full) if !at_last => at_last = true,
            Err(StoreError::Full) if retention.may_forget_at_last(&keep) => return drop_at_once(&key),
            Err(StoreError::Full) => room.wait(&key, &keep),
            Err(StoreError::Spill(error)) => errors::raise(
                PgSqlErrorCode::ERRCODE_DISK_FULL,
                format!("cannot keep {key} in {}: {error}", settings::spill_file()),
                "Free disk space for the spill file.",
            ),
        }
    }
}

fn drop_at_once(key: &PageKey) {
    remove(key);
    count(&shared_memory::counters().pages_dropped_at_once);
}

/// Whether the volume cannot keep up with the log. A little lag is always there, and no reason to wait: the spill file is
/// cheap.
fn lags(durable: Lsn) -> bool {
    let lag = log_position::flushed().bytes_since(durable.max(settings::start_lsn()));
    lag.is_some_and(|lag| lag > LAG_WITHOUT_WAITS_MAX)
}

/// Forgets a page.
pub fn remove(key: &PageKey) {
    shared_memory::with_overlay(key.hashed(), |partition| partition.remove(key));
}

/// Forgets the blocks of a fork from `first` on; it has blocks up to `end`.
pub fn remove_blocks(fork: ForkKey, first: u32, end: u32) {
    remove_blocks_if(fork, first, end, |_| true);
}

/// Forgets the blocks of a fork from `first` up to `end`, exclusive, whose keeping `wanted` accepts.
pub fn remove_blocks_if(fork: ForkKey, first: u32, end: u32, wanted: impl Fn(&Keep) -> bool) {
    if end.saturating_sub(first) <= BLOCKS_PURGED_SINGLY_MAX {
        for key in (first..end).map(|block| fork.page(block)) {
            shared_memory::with_overlay(key.hashed(), |partition| {
                if partition.keep_of(&key).is_some_and(|keep| wanted(&keep)) {
                    partition.remove(&key);
                }
            });
        }
    } else {
        shared_memory::for_all_overlay(|partition| {
            partition.remove_all(&|key, keep| key.fork == fork && (first..end).contains(&key.block) && wanted(keep));
        });
    }
}

/// Forgets all pages of the relations that are `gone`.
pub fn remove_relations(gone: impl Fn(RelationKey) -> bool) {
    shared_memory::for_all_overlay(|partition| {
        partition.remove_all(&|key, _| gone(key.fork.relation));
    });
}

/// The pages that `wanted` accepts, with their keeping.
pub fn list(wanted: impl Fn(&PageKey, &Keep) -> bool) -> Vec<(PageKey, Keep)> {
    let mut found = Vec::new();
    shared_memory::for_all_overlay(|partition| {
        found.extend(partition.entries().filter(|(key, keep)| wanted(key, keep)))
    });
    found
}

/// How full it is.
pub fn usage() -> Usage {
    let mut total = Usage::default();
    shared_memory::for_all_overlay(|partition| {
        let usage = partition.usage();
        total.entries += usage.entries;
        total.spilled += usage.spilled;
        total.forever += usage.forever;
        total.maps += usage.maps;
        total.commands += usage.commands;
        total.vacuum += usage.vacuum;
    });
    total
}

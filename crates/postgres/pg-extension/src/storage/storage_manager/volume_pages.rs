//! Where a page of the volume goes when PostgreSQL writes it, and where it comes from.

use std::cell::RefCell;
use std::ffi::c_char;
use std::sync::atomic::Ordering;

use units::{ForkKey, Lsn, PageKey, RelationKey, fork};

use crate::binding::PgSqlErrorCode;
use crate::binding::pg_sys::{self, SMgrRelation};
use crate::configuration::settings;
use crate::load::accounting;
use crate::memory::counters::count;
use crate::memory::shared_memory;
use crate::server::wait_events::{STORAGE_READ, ShownWait};
use crate::server::{errors, log_position, process};
use crate::storage::broker_client::Soon;
use crate::storage::overlay_partition::Keep;
use crate::storage::page::{self, PageBytes};
use crate::storage::readahead::Readahead;
use crate::storage::storage_manager::known;
use crate::storage::{
    broker_client, cache, final_pages, free_space, init_forks, last_written, logged_later, overlay, overlay_retention,
    persistence, recent_misses, sizes, vacuum_prefetch,
};
use crate::version::relations;

thread_local! {
    static READAHEAD: RefCell<Readahead> = const { RefCell::new(Readahead::new()) };
}

/// A fork may get this block next: those between its end and there are zeros that nobody writes, as a hash index has them.
pub(crate) fn skip_to(fork: ForkKey, block: u32) {
    let blocks = sizes::get(fork).and_then(|entry| entry.blocks).unwrap_or(0);
    if blocks < block {
        cache::remove_blocks(fork, blocks..block);
    }
}

/// Makes the fork exist and have this block, as redo of a record that refers to it would.
pub fn grow_to(PageKey { fork, block }: PageKey) {
    if Some(block) < sizes::get(fork).and_then(|entry| entry.blocks) {
        return;
    }
    // SAFETY: in the startup process, as `XLogReadBufferExtended` does it. The handle stays open; redo trusts the size that it has.
    unsafe {
        let relation = relations::handle(fork.relation);
        pg_sys::smgrcreate(relation, fork.fork.into(), true);
        if known(relation, fork).blocks <= Some(block) {
            skip_to(fork, block + 1);
            sizes::grow(fork, block + 1, false);
            (*relation).smgr_cached_nblocks[usize::from(fork.fork)] = pg_sys::InvalidBlockNumber;
        }
    }
}

/// Makes a new block read as zeros. The volume gives those for a page that it does not know, and a truncation has noted what it must know.
pub(crate) fn forget(key: &PageKey) {
    overlay::remove(key);
    cache::remove(key);
    init_forks::note(key);
}

/// Notes the page's last-written LSN and puts it into the cache, and into the overlay if it has to stay.
pub(crate) fn keep(key: &PageKey, bytes: *const c_char, extends: bool) {
    let inserted = log_position::inserted();
    // Copied first: others may set hints in a shared buffer while it is written, and a page must not change under our eyes.
    // SAFETY: PostgreSQL gives a whole page.
    let page: PageBytes = unsafe { bytes.cast::<PageBytes>().read() };
    if extends && page::is_zeroed(&page) {
        return forget(key);
    }
    // The visibility map and this flag change without a new LSN on the page that would tell.
    let silent = key.fork.fork == fork::VISIBILITY
        || (key.fork.fork == fork::MAIN && page::is_heap(&page) && page::is_all_visible(&page));
    let written = if silent {
        page::lsn(&page).max(log_position::inserted())
    } else {
        page::lsn(&page)
    };
    last_written::note_page(key, written);
    cache::keep_written(*key, &page, inserted, written);
    if log_position::replayed().is_some() {
        // Redo has made the page, and the volume makes the same once the record is over.
        return overlay::store(*key, &page, overlay_retention::until(written.raw()));
    }
    // A backend that extends a map with more than a blank page copies it, and has logged the copy.
    let logged = match extends {
        true => free_space::blank(key, &page),
        false => free_space::log(key, &page),
    };
    let keep: Keep = logged.unwrap_or_else(|| overlay_retention::keep_for(key, &page, written));
    if logged_later::is_unlogged(&keep) && !persistence::is_shared(bytes) {
        logged_later::note(key);
    }
    // The postmaster ends the checkpointer when no backend is left that could read: the log has nearly everything that stays.
    if process::backend_type() == pg_sys::BackendType::B_CHECKPOINTER && process::is_shutting_down() {
        final_pages::keep(*key, &page, keep);
    } else {
        overlay::store(*key, &page, keep);
    }
}

pub(crate) fn read_from_volume(relation: SMgrRelation, key: &PageKey, page: &mut PageBytes) {
    let blocks = known(relation, key.fork).blocks.unwrap_or(0);
    if key.block >= blocks {
        errors::raise(
            PgSqlErrorCode::ERRCODE_DATA_CORRUPTED,
            format!("cannot read {key}: the fork has only {blocks} blocks"),
            "",
        );
    }
    let mut needed: Lsn = last_written::needed(key);
    let maps_forgotten = &shared_memory::counters().maps_forgotten;
    if key.fork.fork == fork::VISIBILITY
        && maps_forgotten.load(Ordering::Acquire) != 0
        && last_written::is_noted(needed)
    {
        // Bits are cleared before the record that says so is inserted (see `overlay_retention`). A map that nobody has written since the
        // server started needs none of that log, which may never become durable.
        needed = needed.max(log_position::inserted());
    }
    if key.fork.fork == fork::FREE_SPACE {
        // Its record is durable, and noted nowhere (see `free_space`).
        needed = needed.max(log_position::durable());
    }
    if needed > log_position::flushed() {
        log_position::flush(needed);
    }
    let soon = Soon {
        wanted: match key.fork.fork {
            // Changed without a word in the log, and small.
            fork::VISIBILITY | fork::FREE_SPACE => 1,
            _ => {
                READAHEAD.with_borrow_mut(|readahead| readahead.wanted_soon(*key, blocks, settings::readahead_blocks()))
            }
        },
        has_room: cache::pages_max() != (0, 0),
    };
    count(&shared_memory::counters().page_requests);
    recent_misses::note();
    vacuum_prefetch::before_read(relation, *key, blocks);
    let (waiting, mut pages_count) = (ShownWait::begin(STORAGE_READ), 1);
    let given = broker_client::read_page(*key, needed, soon, page, |key, page, complete| {
        page::clear_spent_prune_hint(page);
        cache::keep_ahead(key, page, complete);
        count(&shared_memory::counters().pages_read_from_volume);
        pages_count += 1;
    });
    drop(waiting);
    accounting::note_reads(pages_count);
    READAHEAD.with_borrow_mut(|readahead| readahead.given(*key, given));
    page::clear_spent_prune_hint(page);
    cache::keep_read(*key, page, needed);
    count(&shared_memory::counters().pages_read_from_volume);
}

/// Removes the pages of forks of which not even the size is known. That takes a look at everything in the overlay, so it is
/// done once for all forks of a relation, and only if the size of any fork was ever left out. An INIT fork alone is no
/// reason: its few pages are logged, so they go when there is no room, and the backend that makes a new fork of that name writes it
/// before it is read.
pub(crate) fn remove_unknown(relation: RelationKey) {
    let is_unknown = |number: u8| sizes::get(relation.fork(number)).is_none();
    let any_unknown = [fork::MAIN, fork::FREE_SPACE, fork::VISIBILITY]
        .into_iter()
        .any(is_unknown);
    if any_unknown && shared_memory::counters().sizes_left_out.load(Ordering::Acquire) != 0 {
        overlay::remove_relations(|other| other == relation);
    }
}

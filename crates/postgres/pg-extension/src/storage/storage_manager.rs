//! PostgreSQL's storage manager, answered from the volume.
//!
//! Temporary relations stay with md, PostgreSQL's own manager. So do unlogged ones but for their INIT forks (`persistence`).
//! Everything else is permanent: it is written to the overlay, read from there or from the volume, and md keeps only an empty
//! file. `version/smgr.rs` has the entries that PostgreSQL calls.
//!
//! Invariants:
//! - No page of an unlogged relation is ever in the overlay, however new the relation is.
//! - A page is in the overlay before the size says that it exists.
//! - What the page cache has of a block behind a fork's end is removed before the size says that the block exists.
//! - Its last-written LSN is noted before the overlay may forget it.
//! - `truncate` (critical section) and what drops a relation (after the commit) ask nobody.

mod volume_pages;

pub use volume_pages::grow_to;

use std::cell::Cell;
use std::ffi::c_char;
use std::ops::Range;

use units::{ForkKey, PAGE_BYTES, PageKey, RelationKey, fork};

use crate::binding::PgSqlErrorCode;
use crate::binding::pg_sys::{self, BlockNumber, ForkNumber, SMgrRelation};
use crate::configuration::settings;
use crate::memory::counters::count;
use crate::memory::shared_memory;
use crate::server::{errors, log_position};
use crate::storage::page::{self, PageBytes};
use crate::storage::persistence::{self, Persistence};
use crate::storage::size_entry::SizeEntry;
use crate::storage::storage_manager::volume_pages::{forget, keep, read_from_volume, remove_unknown, skip_to};
use crate::storage::{
    broker_client, cache, compare, databases, free_space, full_volume, init_forks, last_written, overlay,
    overlay_retention, sizes,
};
use crate::version::md;
use crate::version::relations::{self, BackendLocator};

thread_local! {
    /// The unlogged relation whose size this process looked up last. The table of sizes may have had no room for it.
    static LAST_UNLOGGED: Cell<Option<RelationKey>> = const { Cell::new(None) };
}

/// The fork; `None` if it is one of a temporary relation.
fn fork_of(relation: SMgrRelation, number: ForkNumber::Type) -> Option<ForkKey> {
    // SAFETY: PostgreSQL gives its open relation.
    relations::key_of_handle(unsafe { &*relation }).map(|key| key.fork(number as u8))
}

/// Forgets what the page cache has of a relation that nobody else uses now.
pub fn forget_cached(relation: SMgrRelation) {
    for number in 0..=ForkNumber::INIT_FORKNUM {
        if let Some(fork) = fork_of(relation, number) {
            cache::remove_blocks(fork, 0..u32::MAX);
        }
    }
}

/// What is known about the fork; asks the volume if nothing is.
fn known(relation: SMgrRelation, fork: ForkKey) -> SizeEntry {
    sizes::get_or_removals(fork).unwrap_or_else(|removals| {
        let needed = sizes::needed();
        if needed > log_position::flushed() {
            log_position::flush(needed);
        }
        let mut entry = broker_client::fork_blocks(fork, needed);
        if settings::compare() && !entry.local && entry.blocks.is_some() {
            let number = ForkNumber::Type::from(fork.fork);
            entry.in_files = md::exists(relation, number) && Some(md::blocks(relation, number)) == entry.blocks;
        }
        sizes::note_from_volume(fork, entry, removals)
    })
}

/// Whether there is a relation behind the handle, here or in the volume.
pub fn has_relation(relation: SMgrRelation) -> bool {
    fork_of(relation, ForkNumber::MAIN_FORKNUM).is_some_and(|fork| {
        let entry = known(relation, fork);
        entry.local || entry.blocks.is_some()
    })
}

/// Whether the fork's pages also go to md's file, and are compared with it: those of forks that were there when the server
/// started, or were created since. A server that was started without the files of its volume compares only new forks.
fn is_compared(relation: SMgrRelation, fork: ForkKey) -> bool {
    settings::compare() && known(relation, fork).in_files
}

/// Whether a page that is read belongs into a file of the cluster.
fn is_local(relation: SMgrRelation, fork: ForkKey, page: *const c_char) -> bool {
    is_in_file(relation, fork, persistence::told(relation, page))
}

/// Whether a page that is written belongs into a file of the cluster.
fn is_written_locally(relation: SMgrRelation, fork: ForkKey, page: *const c_char) -> bool {
    let told = persistence::told(relation, page);
    let told = told.or_else(|| {
        // SAFETY: PostgreSQL gives a whole page, which is in this process's own memory.
        let page = unsafe { &*page.cast::<PageBytes>() };
        // `CREATE DATABASE` and index builds write zeros before any page tells the persistence. Zeros need no place but the size.
        let is_undecided = fork.fork != fork::INIT && !known(relation, fork).local && !page::is_zeroed(page);
        is_undecided.then(|| persistence::from_log(relation, fork.relation, page))
    });
    is_in_file(relation, fork, told)
}

/// Whether a page of the fork is in a file of the cluster, if its relation is said to be of this persistence.
fn is_in_file(relation: SMgrRelation, fork: ForkKey, told: Option<Persistence>) -> bool {
    if fork.fork == fork::INIT {
        return false;
    }
    match told {
        Some(Persistence::Permanent) => false,
        Some(Persistence::Unlogged) => {
            keep_in_file(relation, fork);
            true
        }
        None => known(relation, fork).local,
    }
}

fn is_known_local(fork: ForkKey) -> bool {
    sizes::get(fork).is_some_and(|entry| entry.local)
}

/// Whether md has the fork's pages, as far as this instance knows.
pub fn uses_file(relation: SMgrRelation, number: ForkNumber::Type) -> bool {
    fork_of(relation, number).is_none_or(|fork| is_file(relation, fork))
}

/// Whether a fork has its pages in a file of the cluster. It does not ask the volume: a truncation has just looked up the size.
fn is_file(relation: SMgrRelation, fork: ForkKey) -> bool {
    let is_unlogged = match persistence::of_owner(relation) {
        Some(persistence) => persistence == Persistence::Unlogged,
        None => sizes::get(fork).map_or_else(|| LAST_UNLOGGED.get() == Some(fork.relation), |entry| entry.local),
    };
    is_unlogged && fork.fork != fork::INIT
}

/// A fork turns out to be one of an unlogged relation: md's file has its pages from now on. Before, it can have got a size
/// only, which the file gets as well.
///
/// Several processes may find out at once. Nobody writes a page to the file before it has its size.
fn keep_in_file(relation: SMgrRelation, fork: ForkKey) {
    if is_known_local(fork) {
        return;
    }
    shared_memory::while_nobody_else_moves(|| {
        if let Some(SizeEntry {
            blocks: Some(blocks),
            local: false,
            ..
        }) = sizes::get(fork)
        {
            let number = ForkNumber::Type::from(fork.fork);
            if md::blocks(relation, number) < blocks {
                let mut zeros: PageBytes = [0; PAGE_BYTES];
                md::extend(relation, number, blocks - 1, zeros.as_mut_ptr().cast(), true);
            }
        }
        sizes::set_local(fork);
    });
}

pub fn create(relation: SMgrRelation, number: ForkNumber::Type, is_redo: bool) {
    let Some(fork) = fork_of(relation, number) else {
        return md::create(relation, number, is_redo);
    };
    // Redo comes here before every block that it touches.
    if is_redo && known(relation, fork).blocks.is_some() {
        return;
    }
    if fork.fork == fork::MAIN {
        persistence::forget_answer();
    }
    if fork.fork == fork::INIT {
        let others = [fork::MAIN, fork::FREE_SPACE, fork::VISIBILITY].map(|other| fork.relation.fork(other));
        for other in others.into_iter().filter(|other| sizes::get(*other).is_some()) {
            keep_in_file(relation, other);
        }
    } else if sizes::is_known_unlogged(fork) || persistence::of_owner(relation) == Some(Persistence::Unlogged) {
        sizes::set_local(fork);
        return md::create(relation, number, is_redo);
    }
    if !is_redo {
        let entry = known(relation, fork);
        if entry.local {
            return md::create(relation, number, is_redo);
        }
        if entry.blocks.is_some() {
            errors::raise(
                PgSqlErrorCode::ERRCODE_DUPLICATE_FILE,
                format!("{fork} exists already in the volume"),
                "Try again.",
            );
        }
    }
    // An empty file: a sync goes to md directly, and PostgreSQL looks for free file numbers among the files.
    // A map's may be there already: left by an attempt that failed right below, which costs nobody the relation.
    md::create(relation, number, is_redo || fork.fork != fork::MAIN);
    last_written::note_fork(fork, log_position::inserted());
    sizes::create(fork, settings::compare());
}

pub fn exists(relation: SMgrRelation, number: ForkNumber::Type) -> bool {
    let fork = fork_of(relation, number);
    if let Some(fork) = fork
        && is_asked_by_drop(fork)
    {
        return true;
    }
    match fork.map(|fork| known(relation, fork)) {
        Some(SizeEntry {
            local: false, blocks, ..
        }) => blocks.is_some(),
        _ => md::exists(relation, number),
    }
}

/// Whether it is `DropRelFileNodesAllBuffers` that wants to know whether an unknown fork exists. It only saves itself a look
/// at every buffer by that, and runs after the commit, where an error of the broker's would end the server. Nobody else
/// asks about a MAIN fork while interrupts are held off.
fn is_asked_by_drop(fork: ForkKey) -> bool {
    // SAFETY: a plain counter of this process.
    let interrupts_held = unsafe { pg_sys::InterruptHoldoffCount != 0 };
    fork.fork == fork::MAIN && interrupts_held && sizes::get(fork).is_none()
}

pub fn unlink(files: BackendLocator, number: ForkNumber::Type, is_redo: bool) {
    let every = number == ForkNumber::InvalidForkNumber;
    let numbers = if every {
        0..=ForkNumber::INIT_FORKNUM
    } else {
        number..=number
    };
    for fork in numbers.filter_map(|number| Some(relations::shared_key(files)?.fork(number as u8))) {
        if fork.fork == fork::MAIN {
            remove_unknown(fork.relation);
        }
        if let Some(SizeEntry {
            local: false,
            blocks: Some(blocks),
            ..
        }) = sizes::get(fork)
        {
            overlay::remove_blocks(fork, 0, blocks);
            cache::remove_blocks(fork, 0..blocks);
        }
        sizes::forget(fork);
        init_forks::forget(fork);
    }
    md::unlink(files, number, is_redo);
}

pub fn extend(
    relation: SMgrRelation,
    number: ForkNumber::Type,
    block: BlockNumber,
    bytes: *mut c_char,
    skip_sync: bool,
) {
    let Some(fork) = fork_of(relation, number).filter(|fork| !is_written_locally(relation, *fork, bytes)) else {
        return md::extend(relation, number, block, bytes, skip_sync);
    };
    let end = end_of_extension(fork, block, 1);
    let key = fork.page(block);
    count(&shared_memory::counters().pages_extended);
    skip_to(fork, block);
    let is_compared = is_compared(relation, fork);
    keep(&key, bytes, true);
    sizes::grow(fork, end, is_compared);
    databases::extended(fork);
    if is_compared {
        md::extend(relation, number, block, bytes, skip_sync);
    }
}

/// Adds zeroed blocks, which only change the size. `extend_file` does the same to md's file.
pub fn zero_extend(
    relation: SMgrRelation,
    number: ForkNumber::Type,
    first: BlockNumber,
    added: u32,
    extend_file: impl FnOnce(),
) {
    let told = |fork: ForkKey| persistence::of_buffered(fork.page(first)).or_else(|| persistence::of_owner(relation));
    let Some(fork) = fork_of(relation, number).filter(|fork| !is_in_file(relation, *fork, told(*fork))) else {
        return extend_file();
    };
    let end = end_of_extension(fork, first, added);
    skip_to(fork, first);
    let is_compared = is_compared(relation, fork);
    for block in first..end {
        count(&shared_memory::counters().pages_extended);
        forget(&fork.page(block));
    }
    sizes::grow(fork, end, is_compared);
    databases::extended(fork);
    if is_compared {
        extend_file();
    }
}

/// Raises an error if the fork cannot grow that far.
fn end_of_extension(fork: ForkKey, first: BlockNumber, added: u32) -> BlockNumber {
    full_volume::check_growth(fork, first);
    first.checked_add(added).unwrap_or_else(|| {
        errors::raise(
            PgSqlErrorCode::ERRCODE_PROGRAM_LIMIT_EXCEEDED,
            format!("cannot extend {fork} beyond {} blocks", pg_sys::InvalidBlockNumber),
            "",
        )
    })
}

pub fn write(
    relation: SMgrRelation,
    number: ForkNumber::Type,
    block: BlockNumber,
    bytes: *mut c_char,
    skip_sync: bool,
) {
    let Some(fork) = fork_of(relation, number).filter(|fork| !is_written_locally(relation, *fork, bytes)) else {
        return md::write(relation, number, block, bytes, skip_sync);
    };
    count(&shared_memory::counters().pages_written);
    let may_grow = !persistence::is_shared(bytes);
    if may_grow {
        skip_to(fork, block);
    }
    keep(&fork.page(block), bytes, false);
    let is_compared = is_compared(relation, fork);
    if may_grow {
        // A file grows when a backend writes behind its end, as the makers of INIT forks do (`btbuildempty`).
        sizes::grow(fork, block + 1, is_compared);
    }
    if is_compared {
        md::write(relation, number, block, bytes, skip_sync);
    }
}

/// Reads consecutive blocks.
pub fn read(relation: SMgrRelation, number: ForkNumber::Type, first: BlockNumber, pages: &[*mut c_char]) {
    if !read_unless_local(relation, number, first, pages) {
        md::read(relation, number, first, pages);
    }
}

/// Returns `false`, and reads nothing, if md has the blocks.
pub fn read_unless_local(
    relation: SMgrRelation,
    number: ForkNumber::Type,
    first: BlockNumber,
    pages: &[*mut c_char],
) -> bool {
    let is_in_volume = |fork: &ForkKey| pages.first().is_some_and(|page| !is_local(relation, *fork, *page));
    let Some(fork) = fork_of(relation, number).filter(is_in_volume) else {
        return false;
    };
    for (&page, block) in pages.iter().zip(first..) {
        // SAFETY: PostgreSQL gives room for a whole page, which no other process looks at before it is read.
        read_page(relation, fork.page(block), unsafe { &mut *page.cast() });
    }
    true
}

fn read_page(relation: SMgrRelation, key: PageKey, page: &mut PageBytes) {
    let from_volume = if overlay::read(&key, page) {
        count(&shared_memory::counters().pages_read_from_overlay);
        false
    } else if let Some(from_volume) = cache::read(&key, page) {
        from_volume
    } else {
        read_from_volume(relation, &key, page);
        true
    };
    if is_compared(relation, key.fork) {
        let mut in_file: PageBytes = [0; PAGE_BYTES];
        md::read(
            relation,
            key.fork.fork.into(),
            key.block,
            &[in_file.as_mut_ptr().cast()],
        );
        compare::check(&key, page, &in_file, from_volume);
    }
}

pub fn prefetch(relation: SMgrRelation, number: ForkNumber::Type, blocks: Range<BlockNumber>) -> bool {
    let Some(fork) = fork_of(relation, number).filter(|fork| !is_file(relation, *fork)) else {
        return md::prefetch(relation, number, blocks);
    };
    if !overlay_retention::is_map(fork) {
        let missing = blocks
            .map(|block| fork.page(block))
            .filter(|key| !cache::has(key) && !overlay::has(key));
        missing.for_each(broker_client::read_ahead);
    }
    true
}

#[inline]
pub fn blocks(relation: SMgrRelation, number: ForkNumber::Type) -> BlockNumber {
    let in_volume = |fork| {
        databases::asked(fork);
        free_space::asked(fork);
        sizes::blocks_in_volume(fork).or_else(|| look_up_blocks(relation, fork))
    };
    let in_file = || md::blocks(relation, number);
    fork_of(relation, number).and_then(in_volume).unwrap_or_else(in_file)
}

/// The size of a fork, or `None` if it is in a file of the cluster.
#[inline(never)]
fn look_up_blocks(relation: SMgrRelation, fork: ForkKey) -> Option<BlockNumber> {
    let entry = known(relation, fork);
    if entry.local {
        LAST_UNLOGGED.set(Some(fork.relation));
        return None;
    }
    if fork.fork == fork::MAIN && LAST_UNLOGGED.get() == Some(fork.relation) {
        // A permanent relation has taken over the file number.
        LAST_UNLOGGED.set(None);
    }
    entry.blocks.or_else(|| {
        errors::raise(
            PgSqlErrorCode::ERRCODE_UNDEFINED_FILE,
            format!("{fork} does not exist in the volume"),
            "",
        )
    })
}

pub fn truncate(relation: SMgrRelation, number: ForkNumber::Type, old_blocks: BlockNumber, new_blocks: BlockNumber) {
    let Some(fork) = fork_of(relation, number).filter(|fork| !is_file(relation, *fork)) else {
        return md::truncate(relation, number, old_blocks, new_blocks);
    };
    // A reader's fork lacks the blocks that the writer added and never logged.
    let new_blocks = new_blocks.min(old_blocks);
    last_written::note_fork(fork, log_position::inserted());
    let in_files = sizes::get(fork).map_or_else(settings::compare, |entry| entry.in_files);
    sizes::truncate(fork, new_blocks, in_files);
    overlay::remove_blocks(fork, new_blocks, old_blocks);
    cache::remove_blocks(fork, new_blocks..old_blocks);
    if in_files {
        md::truncate(relation, number, old_blocks, new_blocks);
    }
}

//! PostgreSQL's storage manager, answered from the volume.
//!
//! Temporary relations stay with md, PostgreSQL's own manager. So do unlogged ones but for their INIT forks (`persistence`).
//! Everything else is permanent: it is written to the overlay, read from there or from the volume, and md keeps only an empty
//! file.
//!
//! Invariants:
//! - No page of an unlogged relation is ever in the overlay, however new the relation is.
//! - A page is in the overlay before the size says that it exists.
//! - What the page cache has of a block behind a fork's end is removed before the size says that the block exists.
//! - Its last-written LSN is noted before the overlay may forget it.
//! - `truncate` (critical section) and what drops a relation (after the commit) ask nobody.

mod volume_pages;

pub use volume_pages::grow_to;

use std::ffi::c_char;
use std::sync::OnceLock;

use pgrx::pg_sys::{self, BlockNumber, ForkNumber, RelFileNode, RelFileNodeBackend, SMgrRelation};
use pgrx::{PgSqlErrorCode, pg_guard};
use units::{ForkKey, PAGE_BYTES, RelationKey, fork};

use crate::configuration::settings;
use crate::memory::counters::count;
use crate::memory::shared_memory;
use crate::server::guard::guarded;
use crate::server::{errors, log_position};
use crate::storage::function_table::{self, Table};
use crate::storage::page::{self, PageBytes};
use crate::storage::persistence::{self, Persistence};
use crate::storage::size_entry::SizeEntry;
use crate::storage::storage_manager::volume_pages::{keep, read_from_volume, remove_unknown, skip_to};
use crate::storage::{
    broker_client, cache, compare, databases, free_space, last_written, overlay, overlay_retention, sizes,
};

static MD: OnceLock<Md> = OnceLock::new();

/// PostgreSQL's own functions.
struct Md(Table);

// SAFETY: addresses of functions and one null pointer.
unsafe impl Send for Md {}
// SAFETY: as above.
unsafe impl Sync for Md {}

/// Calls one of md's functions; an error of PostgreSQL passes through our frames as a panic, which `pg_guard` turns back.
macro_rules! md {
    ($function:ident($($argument:expr),*)) => {{
        let function = MD.get().expect("installed before relations are used").0.$function;
        // SAFETY: PostgreSQL's own function, with the arguments that PostgreSQL gave us for it.
        unsafe { pg_sys::ffi::pg_guard_ffi_boundary(|| function($($argument),*)) }
    }};
}

/// Puts our functions into the server's table.
pub fn install(table: *mut Table) {
    function_table::change_table(table, |table| {
        MD.get_or_init(|| Md(*table));
        table.create = create;
        table.exists = exists;
        table.unlink = unlink;
        table.extend = extend;
        table.prefetch = prefetch;
        table.read = read;
        table.write = write;
        table.writeback = writeback;
        table.blocks = blocks;
        table.truncate = truncate;
        table.sync_now = sync_now;
    });
}

/// The relation's storage manager handle, as PostgreSQL's own `RelationGetSmgr` gets it.
///
/// # Safety
/// `relation` must be open.
pub unsafe fn open(relation: pg_sys::Relation) -> SMgrRelation {
    // SAFETY: the relation is open, and owns the handle, which clears the pointer when it is closed.
    unsafe {
        if (*relation).rd_smgr.is_null() {
            let manager = pg_sys::smgropen((*relation).rd_node, (*relation).rd_backend);
            pg_sys::smgrsetowner(&raw mut (*relation).rd_smgr, manager);
        }
        (*relation).rd_smgr
    }
}

/// The relation of PostgreSQL's file.
pub fn relation_key(node: RelFileNode) -> RelationKey {
    RelationKey {
        tablespace: node.spcNode.to_u32(),
        database: node.dbNode.to_u32(),
        relation: node.relNode.to_u32(),
    }
}

/// The fork; `None` if it is one of a temporary relation.
fn fork_key(node: RelFileNodeBackend, number: ForkNumber::Type) -> Option<ForkKey> {
    (node.backend == pg_sys::InvalidBackendId).then(|| relation_key(node.node).fork(number as u8))
}

fn fork_of(relation: SMgrRelation, number: ForkNumber::Type) -> Option<ForkKey> {
    // SAFETY: PostgreSQL gives its open relation.
    fork_key(unsafe { (*relation).smgr_rnode }, number)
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
            entry.in_files = md!(exists(relation, number)) && Some(md!(blocks(relation, number))) == entry.blocks;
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
    // `CREATE DATABASE` gives a copy its size before any page tells what it is a copy of. Zeros may be anybody's: they need no
    // place but the size.
    // SAFETY: PostgreSQL gives a whole page, which lies in memory of this process's own where nobody tells.
    let is_zeroed = || page::is_zeroed(unsafe { &*page.cast::<PageBytes>() });
    let is_first_told_by_log =
        told.is_none() && fork.fork != fork::INIT && !known(relation, fork).local && !is_zeroed();
    is_in_file(
        relation,
        fork,
        match is_first_told_by_log {
            true => Some(persistence::of_copy(fork.relation)),
            false => told,
        },
    )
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

/// Whether a fork that has its pages somewhere has them in a file of the cluster. Asks nobody: who cuts or syncs a relation
/// has it open.
fn is_file(relation: SMgrRelation, fork: ForkKey) -> bool {
    match persistence::of_owner(relation) {
        Some(persistence) => persistence == Persistence::Unlogged && fork.fork != fork::INIT,
        None => is_known_local(fork),
    }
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
            if md!(blocks(relation, number)) < blocks {
                let mut zeros: PageBytes = [0; PAGE_BYTES];
                md!(extend(relation, number, blocks - 1, zeros.as_mut_ptr().cast(), true));
            }
        }
        sizes::set_local(fork);
    });
}

#[pg_guard]
unsafe extern "C-unwind" fn create(relation: SMgrRelation, number: ForkNumber::Type, is_redo: bool) {
    let Some(fork) = fork_of(relation, number) else {
        return md!(create(relation, number, is_redo));
    };
    // Redo comes here before every block that it touches.
    if is_redo && known(relation, fork).blocks.is_some() {
        return;
    }
    if fork.fork == fork::MAIN {
        persistence::forget_copy();
    }
    if fork.fork == fork::INIT {
        let others = [fork::MAIN, fork::FREE_SPACE, fork::VISIBILITY].map(|other| fork.relation.fork(other));
        for other in others.into_iter().filter(|other| sizes::get(*other).is_some()) {
            keep_in_file(relation, other);
        }
    } else if sizes::is_known_unlogged(fork) || persistence::of_owner(relation) == Some(Persistence::Unlogged) {
        sizes::set_local(fork);
        return md!(create(relation, number, is_redo));
    }
    if !is_redo {
        let entry = known(relation, fork);
        if entry.local {
            return md!(create(relation, number, is_redo));
        }
        if entry.blocks.is_some() {
            errors::raise(
                PgSqlErrorCode::ERRCODE_DUPLICATE_FILE,
                format!("{fork} exists already in the volume"),
                "Try again.",
            );
        }
    }
    // An empty file: `smgrimmedsync` goes to md directly, and PostgreSQL looks for free file numbers among the files.
    // A map's may be there already: left by an attempt that failed right below, which costs nobody the relation.
    md!(create(relation, number, is_redo || fork.fork != fork::MAIN));
    last_written::note_fork(fork, log_position::inserted());
    sizes::create(fork, settings::compare());
}

#[pg_guard]
unsafe extern "C-unwind" fn exists(relation: SMgrRelation, number: ForkNumber::Type) -> bool {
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
        _ => md!(exists(relation, number)),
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

#[pg_guard]
unsafe extern "C-unwind" fn unlink(node: RelFileNodeBackend, number: ForkNumber::Type, is_redo: bool) {
    let every = number == ForkNumber::InvalidForkNumber;
    let numbers = if every {
        0..=ForkNumber::INIT_FORKNUM
    } else {
        number..=number
    };
    for fork in numbers.filter_map(|number| fork_key(node, number)) {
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
    }
    md!(unlink(node, number, is_redo));
}

#[pg_guard]
unsafe extern "C-unwind" fn extend(
    relation: SMgrRelation,
    number: ForkNumber::Type,
    block: BlockNumber,
    bytes: *mut c_char,
    skip_sync: bool,
) {
    let Some(fork) = fork_of(relation, number).filter(|fork| !is_written_locally(relation, *fork, bytes)) else {
        return md!(extend(relation, number, block, bytes, skip_sync));
    };
    if block == pg_sys::InvalidBlockNumber {
        errors::raise(
            PgSqlErrorCode::ERRCODE_PROGRAM_LIMIT_EXCEEDED,
            format!("cannot extend {fork} beyond {} blocks", pg_sys::InvalidBlockNumber),
            "",
        );
    }
    let key = fork.page(block);
    count(&shared_memory::counters().pages_extended);
    skip_to(fork, block);
    let is_compared = is_compared(relation, fork);
    keep(&key, bytes, true);
    sizes::grow(fork, block + 1, is_compared);
    databases::extended(fork);
    if is_compared {
        md!(extend(relation, number, block, bytes, skip_sync));
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn write(
    relation: SMgrRelation,
    number: ForkNumber::Type,
    block: BlockNumber,
    bytes: *mut c_char,
    skip_sync: bool,
) {
    let Some(fork) = fork_of(relation, number).filter(|fork| !is_written_locally(relation, *fork, bytes)) else {
        return md!(write(relation, number, block, bytes, skip_sync));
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
        md!(write(relation, number, block, bytes, skip_sync));
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn read(
    relation: SMgrRelation,
    number: ForkNumber::Type,
    block: BlockNumber,
    bytes: *mut c_char,
) {
    let Some(fork) = fork_of(relation, number).filter(|fork| !is_local(relation, *fork, bytes)) else {
        return md!(read(relation, number, block, bytes));
    };
    let key = fork.page(block);
    // SAFETY: PostgreSQL gives room for a whole page, which nobody else looks at before it is read.
    let page = unsafe { &mut *bytes.cast::<PageBytes>() };
    let from_volume = if overlay::read(&key, page) {
        count(&shared_memory::counters().pages_read_from_overlay);
        false
    } else if let Some(from_volume) = cache::read(&key, page) {
        from_volume
    } else {
        read_from_volume(relation, &key, page);
        true
    };
    if is_compared(relation, fork) {
        let mut in_file: PageBytes = [0; PAGE_BYTES];
        md!(read(relation, number, block, in_file.as_mut_ptr().cast()));
        compare::check(&key, page, &in_file, from_volume);
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn prefetch(relation: SMgrRelation, number: ForkNumber::Type, block: BlockNumber) -> bool {
    match fork_of(relation, number) {
        Some(fork) if !is_file(relation, fork) => {
            let key = fork.page(block);
            if !overlay_retention::is_map(fork) && !cache::has(&key) {
                broker_client::read_ahead(key);
            }
            true
        }
        _ => md!(prefetch(relation, number, block)),
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn writeback(
    relation: SMgrRelation,
    number: ForkNumber::Type,
    block: BlockNumber,
    count: BlockNumber,
) {
    if fork_of(relation, number).is_none_or(|fork| is_file(relation, fork)) {
        md!(writeback(relation, number, block, count));
    }
}

unsafe extern "C-unwind" fn blocks(relation: SMgrRelation, number: ForkNumber::Type) -> BlockNumber {
    let in_volume = |fork| {
        databases::asked(fork);
        free_space::asked(fork);
        sizes::blocks_in_volume(fork).or_else(|| look_up_blocks(relation, fork))
    };
    let in_file = || md!(blocks(relation, number));
    // SAFETY: PostgreSQL calls this frame, which has no destructor.
    unsafe { guarded(|| fork_of(relation, number).and_then(in_volume).unwrap_or_else(in_file)) }
}

/// The size of a fork, or `None` if it is in a file of the cluster.
#[inline(never)]
fn look_up_blocks(relation: SMgrRelation, fork: ForkKey) -> Option<BlockNumber> {
    let entry = Some(known(relation, fork)).filter(|entry| !entry.local)?;
    entry.blocks.or_else(|| {
        errors::raise(
            PgSqlErrorCode::ERRCODE_UNDEFINED_FILE,
            format!("{fork} does not exist in the volume"),
            "",
        )
    })
}

#[pg_guard]
unsafe extern "C-unwind" fn truncate(
    relation: SMgrRelation,
    number: ForkNumber::Type,
    old_blocks: BlockNumber,
    new_blocks: BlockNumber,
) {
    let Some(fork) = fork_of(relation, number).filter(|fork| !is_file(relation, *fork)) else {
        return md!(truncate(relation, number, old_blocks, new_blocks));
    };
    // A reader's fork lacks the blocks that the writer added and never logged.
    let new_blocks = new_blocks.min(old_blocks);
    last_written::note_fork(fork, log_position::inserted());
    let in_files = sizes::get(fork).map_or_else(settings::compare, |entry| entry.in_files);
    sizes::truncate(fork, new_blocks, in_files);
    overlay::remove_blocks(fork, new_blocks, old_blocks);
    cache::remove_blocks(fork, new_blocks..old_blocks);
    if in_files {
        md!(truncate(relation, number, old_blocks, new_blocks));
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn sync_now(relation: SMgrRelation, number: ForkNumber::Type) {
    if fork_of(relation, number).is_none_or(|fork| is_file(relation, fork)) {
        md!(sync_now(relation, number));
    }
}

//! A new server brings the pages that the page cache kept for it into its free buffers, before anybody asks for them.
//!
//! If the cache has more than there are buffers, relations come first of which it has fewest pages: small ones, and indexes before
//! their tables. Then come pages that the last server had, and changed shortly before it died: those the volume gives.
//!
//! One worker writes the list, and has another one for each database in turn. That stays connected for a moment only, since a session that wants
//! a database for himself (`DROP DATABASE`) gives others five seconds to leave it; the next one goes on where it stopped.
//!
//! Invariants:
//! - No storage node is asked for a page that the cache had, and it ends as soon as no buffer is free.
//! - A page is read with its relation locked, as by any query. A relation that another session locks exclusively is left out.
//! - Nobody needs it: whatever it cannot do is left to those who read, without a word in the log.
//!
//! Source: autoprewarm.c, relfilenodemap.c of PostgreSQL 15.

use std::ffi::c_int;
use std::time::{Duration, Instant};

use units::{PageKey, RelationKey, fork};

use crate::binding::bgworkers::{self, Worker};
use crate::binding::pg_sys::{self, Datum, ForkNumber, GucContext, GucSource, Oid};
use crate::binding::{self, PgSqlErrorCode, pg_guard};
use crate::configuration::settings;
use crate::memory::sizing;
use crate::server::process;
use crate::server::shared_catalogs::databases;
use crate::storage::page_list::PageList;
use crate::storage::{broker_client, cache};
use crate::version::relations;

/// How long a worker stays in a database.
const CONNECTED_MAX: Duration = Duration::from_millis(500);
/// How many pages are looked at before a relation is given free for a moment.
const PAGES_AT_ONCE: usize = 256;
/// How often a database is tried in which nothing can be done, and how long after each other: for longer than `DROP DATABASE` waits.
const ATTEMPTS_MAX: u32 = 60;
const PAUSE: Duration = Duration::from_millis(100);
const LOCK: pg_sys::LOCKMODE = pg_sys::AccessShareLock as pg_sys::LOCKMODE;

unsafe extern "C-unwind" {
    /// Notes that this process is to end (interrupt.h).
    pub fn SignalHandlerForShutdownRequest(signal: c_int);
}

/// Starts the first worker, if there is anything for it to do and a place is free; in any process of a new server.
pub fn start() {
    if settings::warm_start() && cache::takes_over() {
        // Without a place, pages come when a backend reads them.
        let _ = worker("borealis_warm_start", 0).start();
    }
}

/// A worker that begins in this function, and tells this process of its end.
pub fn worker(function: &str, argument: u64) -> Worker {
    Worker::new("borealis warm start", function, argument.into())
        .notifying(process::pid())
        .with_database()
}

/// Ends this process as if it had done its work: PostgreSQL's log tells of every other end of a worker, and a database may be
/// dropped at any time.
unsafe extern "C-unwind" fn end_quietly(_code: c_int, _argument: Datum) {
    // SAFETY: called last by `proc_exit`, when this process has nothing of the server's any more.
    unsafe { libc::_exit(0) }
}

/// What each such worker begins with; without a database, only shared catalogs can be read.
pub fn connect(database: u32) {
    // SAFETY: in a new worker, whose signals are blocked until it says how it takes them. Both settings are PostgreSQL's own, and may be
    // changed before there is a session.
    unsafe {
        pg_sys::on_proc_exit(Some(end_quietly), Datum::from(0));
        for (name, value) in [(c"log_min_messages", c"panic"), (c"lock_timeout", c"100ms")] {
            pg_sys::SetConfigOption(
                name.as_ptr(),
                value.as_ptr(),
                GucContext::PGC_SUSET,
                GucSource::PGC_S_OVERRIDE,
            );
        }
        pg_sys::pqsignal(libc::SIGTERM, Some(SignalHandlerForShutdownRequest));
        pg_sys::BackgroundWorkerUnblockSignals();
        pg_sys::BackgroundWorkerInitializeConnectionByOid(Oid::from_u32(database), pg_sys::InvalidOid, 0);
    }
}

/// Whether this worker was sent SIGTERM.
pub fn is_told_to_end() -> bool {
    // SAFETY: a plain variable of this process, which the signal's handler changes.
    unsafe { (&raw const pg_sys::ShutdownRequestPending).read_volatile() != 0 }
}

fn has_free_buffer() -> bool {
    // SAFETY: looks at a number in shared memory.
    unsafe { pg_sys::have_free_buffer() }
}

/// What the first worker does.
#[pg_guard]
#[unsafe(no_mangle)]
pub extern "C-unwind" fn borealis_warm_start(_argument: Datum) {
    connect(0);
    // SAFETY: a signal of this process.
    unsafe { pg_sys::pqsignal(libc::SIGINT, Some(SignalHandlerForShutdownRequest)) };
    let buffers = sizing::limits().buffer_pages as usize;
    let (kept, outdated) = cache::names_in_memory();
    let room = buffers.saturating_sub(kept.len());
    for (pages, room, is_of_volume) in [(kept, buffers, false), (outdated, room, true)] {
        let Some(list) = PageList::new(&page_cache::choose(pages, room), is_of_volume) else {
            return;
        };
        work_off(&list);
    }
}

/// Has workers for one database after the other do what is on the list.
fn work_off(list: &PageList) {
    let mut attempts = 0;
    while let Some(database) = next_database(list)
        && has_free_buffer()
        && !is_told_to_end()
    {
        let rest = list.rest().len();
        let is_open = bgworkers::transaction(|| is_open(database));
        if is_open == Some(true) {
            let argument = u64::from(database) << 32 | u64::from(list.handle());
            worker("borealis_warm_database", argument).run();
        }
        attempts = if list.rest().len() < rest { 0 } else { attempts + 1 };
        if is_open == Some(false) || attempts == ATTEMPTS_MAX {
            leave_out(list, |page| [0, database].contains(&page.fork.relation.database));
            attempts = 0;
        } else if attempts != 0 {
            bgworkers::wait_latch(PAUSE);
        }
    }
}

/// Whose pages are next. Any database will do for those of shared relations.
fn next_database(list: &PageList) -> Option<u32> {
    let mut databases = list.rest().iter().map(|page| page.fork.relation.database);
    databases.find(|database| *database != 0)
}

fn leave_out(list: &PageList, is_left_out: impl Fn(&PageKey) -> bool) {
    list.note_done(list.rest().iter().take_while(|page| is_left_out(page)).count());
}

/// Whether there is such a database that takes connections; `None`: a session locks it exclusively right now.
fn is_open(database: u32) -> Option<bool> {
    let mut is_there = false;
    databases(|row| is_there |= row.oid.to_u32() == database && row.datallowconn);
    if !is_there {
        return Some(false);
    }
    // `SET_LOCKTAG_OBJECT` (lock.h), as `InitPostgres` locks a database while it connects.
    let tag = pg_sys::LOCKTAG {
        locktag_field1: 0,
        locktag_field2: pg_sys::DatabaseRelationId.to_u32(),
        locktag_field3: database,
        locktag_field4: 0,
        locktag_type: pg_sys::LockTagType::LOCKTAG_OBJECT as u8,
        locktag_lockmethodid: pg_sys::DEFAULT_LOCKMETHOD as u8,
    };
    // SAFETY: in a transaction, with which the lock goes.
    let locked = unsafe { pg_sys::LockAcquire(&raw const tag, pg_sys::RowExclusiveLock as i32, false, true) };
    (locked != pg_sys::LockAcquireResult::LOCKACQUIRE_NOT_AVAIL).then_some(true)
}

/// What the worker for a database does; the argument has the database, and the list.
#[pg_guard]
#[unsafe(no_mangle)]
pub extern "C-unwind" fn borealis_warm_database(argument: Datum) {
    let (database, handle) = ((argument.value() >> 32) as u32, argument.value() as u32);
    connect(database);
    let began = Instant::now();
    let Some(list) = PageList::open(handle) else { return };
    while let rest = list.rest()
        && let Some(relation) = rest.first().map(|page| page.fork.relation)
        && [0, database].contains(&relation.database)
        && began.elapsed() < CONNECTED_MAX
    {
        if is_told_to_end() || !has_free_buffer() || !in_transaction(|| bring(&list, relation, began)) {
            list.end();
        } else if list.rest().len() == rest.len() {
            leave_out(&list, |page| page.fork.relation == relation);
        }
    }
}

/// Runs `body` in a transaction. An error ends that, and only a cancel request ends more: then it is `false`.
fn in_transaction(body: impl FnOnce()) -> bool {
    let all = || {
        // SAFETY: this process is in no transaction.
        unsafe { pg_sys::StartTransactionCommand() };
        body();
        // SAFETY: begun above, and nothing of it is used any more.
        unsafe { pg_sys::CommitTransactionCommand() };
        None
    };
    let error =
        binding::catch(all).unwrap_or_else(|error| Some(!error.has_code(PgSqlErrorCode::ERRCODE_QUERY_CANCELED)));
    if error.is_some() {
        // SAFETY: gives back whatever the transaction had: locks, buffers, a read that had begun.
        unsafe { pg_sys::AbortCurrentTransaction() };
    }
    error.unwrap_or(true)
}

/// Brings the next pages of the relation into buffers; none, if it cannot be opened now. The worker `began` then.
fn bring(list: &PageList, relation: RelationKey, began: Instant) {
    let Some(opened) = open(relation) else { return };
    let mut known = None;
    for page in list.rest().iter().take(PAGES_AT_ONCE) {
        if page.fork.relation != relation || !has_free_buffer() {
            break;
        }
        // A page that fails is not tried again.
        list.note_done(1);
        let blocks = match known {
            Some((fork, blocks)) if fork == page.fork => blocks,
            _ => blocks(opened, page.fork.fork),
        };
        known = Some((page.fork, blocks));
        if page.block < blocks {
            if list.is_of_volume() {
                read(opened, page);
            } else if cache::has_in_memory(page) {
                broker_client::without_pages(|| read(opened, page));
            }
        }
        if CONNECTED_MAX < began.elapsed() {
            break;
        }
    }
    // SAFETY: opened above; the lock goes with the transaction.
    unsafe { pg_sys::relation_close(opened, pg_sys::NoLock as pg_sys::LOCKMODE) };
}

/// Locks and opens the permanent relation that has this file, unless another session locks it exclusively.
fn open(relation: RelationKey) -> Option<pg_sys::Relation> {
    // SAFETY: in a transaction, connected to the relation's database. One that is gone by now does not open; one that has got another
    // file is closed again.
    unsafe {
        let oid = relations::oid(relation);
        if oid == pg_sys::InvalidOid || !pg_sys::ConditionalLockRelationOid(oid, LOCK) {
            return None;
        }
        let opened = pg_sys::try_relation_open(oid, pg_sys::NoLock as pg_sys::LOCKMODE);
        // What was looked up needs no snapshot any more, which would keep a VACUUM from removing rows.
        pg_sys::InvalidateCatalogSnapshot();
        if opened.is_null() {
            return None;
        }
        let is_the_same = relations::key_of(&*opened).relation == relation.relation;
        let is_permanent = (*(*opened).rd_rel).relpersistence as u8 == pg_sys::RELPERSISTENCE_PERMANENT;
        if is_the_same && is_permanent {
            return Some(opened);
        }
        pg_sys::relation_close(opened, pg_sys::NoLock as pg_sys::LOCKMODE);
        None
    }
}

/// How long a fork is, which cannot become shorter while the relation is locked.
fn blocks(opened: pg_sys::Relation, number: u8) -> u32 {
    let number_of_fork = ForkNumber::Type::from(number);
    // SAFETY: the relation is open.
    unsafe {
        if number == fork::INIT || !pg_sys::smgrexists(relations::handle_of(opened), number_of_fork) {
            return 0;
        }
        pg_sys::RelationGetNumberOfBlocksInFork(opened, number_of_fork)
    }
}

fn read(opened: pg_sys::Relation, page: &PageKey) {
    let number = ForkNumber::Type::from(page.fork.fork);
    let mode = pg_sys::ReadBufferMode::RBM_NORMAL;
    // SAFETY: the relation is open and locked, and the fork has the block.
    unsafe {
        let buffer = pg_sys::ReadBufferExtended(opened, number, page.block, mode, std::ptr::null_mut());
        pg_sys::ReleaseBuffer(buffer);
    }
}

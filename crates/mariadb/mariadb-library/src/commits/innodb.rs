//! The steps of a commit in InnoDB and in the binlog.
//!
//! In a commit with one phase, InnoDB releases its locks before it writes its log, so others could read what a crash then loses. The
//! library therefore prepares such a transaction first, and commits it without another sync. A start commits those that are still prepared.
//!
//! Source: handler.cc (`ha_commit_trans`, `ha_recover`), log.cc (`write_transaction_to_binlog_events`), ha_innodb.cc of MariaDB 10.11.

use std::cell::Cell;
use std::ffi::{c_int, c_uint, c_void};
use std::io;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use innodb_library::commits::{dependencies, groups};

use super::handlerton::{Handlerton, Hook};
use super::xid::{Xid, XidField};
use super::{syncs, tracking};
use crate::instance::instance;
use crate::patches::Stock;
use crate::plugins::{self, Init};
use crate::symbols::{try_find, try_function};
use crate::thd::{self, Commands, Session, defers_commit};
use crate::{calls, log};

/// `Ha_trx_info::TRX_READ_WRITE`.
const READ_WRITE: u8 = 1;

/// The beginning of `Ha_data`, in which a session has an engine's part of its statement and of its transaction.
#[repr(C)]
struct EngineData {
    own: usize,
    parts: [Part; 2],
}

/// `Ha_trx_info`.
#[repr(C)]
struct Part {
    next_and_engine: [usize; 2],
    flags: u8,
}

/// What is known once the server has read its options.
struct Server {
    xid: XidField,
    /// `sync_binlog`, if there is a binlog and each connection has a thread. A thread pool lets syncs run after their statements.
    binlog_sync_period: Option<&'static AtomicU32>,
}

/// How far `ha_commit_trans` has come on this thread.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// It is not running. A prepared XA transaction is committed without it.
    Outside,
    Unprepared,
    /// The server has prepared the transaction.
    Prepared,
    InBinlog,
}

/// InnoDB may have committed these by itself, and then cannot prepare them. Their metadata locks hide them until they are durable.
static ALTERING: Commands = Commands::named(&[c"alter_table", c"create_index", c"drop_index", c"optimize", c"repair"]);
static IS_ONLY_WRITER: AtomicBool = AtomicBool::new(false);
static START: OnceLock<Init> = OnceLock::new();
static INNODB: OnceLock<Handlerton> = OnceLock::new();
static SERVER: OnceLock<Server> = OnceLock::new();
static COMMIT_TRANSACTION: Stock<unsafe extern "C" fn(Session, bool) -> c_int> = Stock::new();
static WRITE_TO_BINLOG: Stock<unsafe extern "C" fn(*mut c_void, *mut c_void) -> bool> = Stock::new();

thread_local! {
    static STAGE: Cell<Stage> = const { Cell::new(Stage::Outside) };
}

/// Must run before MariaDB's `main`. Any server may have to finish the commits of an earlier one.
pub(super) fn install(is_only_writer: bool) -> io::Result<()> {
    IS_ONLY_WRITER.store(is_only_writer, Ordering::Relaxed);
    let innodb = plugins::built_in(c"InnoDB").ok_or(io::ErrorKind::NotFound)?;
    // SAFETY: the process has one thread. The declaration is writable, and the names of the symbols encode these types.
    unsafe {
        let stock = (**innodb).init.replace(start).ok_or(io::ErrorKind::NotFound)?;
        START.get_or_init(|| stock);
        if is_only_writer {
            COMMIT_TRANSACTION.wrap(c"_Z15ha_commit_transP3THDb", commit_transaction)?;
            WRITE_TO_BINLOG.wrap(
                c"_ZN13MYSQL_BIN_LOG34write_transaction_to_binlog_eventsEPNS_18group_commit_entryE",
                write_to_binlog,
            )?;
        }
    }
    Ok(())
}

fn stock() -> &'static Handlerton {
    INNODB.get().expect("InnoDB has started")
}

fn server() -> &'static Server {
    SERVER.get().expect("InnoDB has started")
}

unsafe extern "C" fn start(engine: *mut c_void) -> c_int {
    // SAFETY: the argument is MariaDB's, and InnoDB has filled it in if it has started.
    unsafe {
        let error = START.get().expect("the hook is installed")(engine);
        if error == 0
            && let Err(error) = Handlerton::of_innodb(engine).and_then(|engine| wrap_steps(engine))
        {
            calls::end(format_args!("the commits of this MariaDB cannot be followed: {error}"));
        }
        error
    }
}

unsafe fn wrap_steps(engine: Handlerton) -> io::Result<()> {
    let engine = INNODB.get_or_init(|| engine);
    // SAFETY: the server is starting.
    unsafe { engine.replace_recover::<Recover>() };
    if !IS_ONLY_WRITER.load(Ordering::Relaxed) {
        return Ok(());
    }
    // SAFETY: the server is starting.
    unsafe { engine.replace_prepare_and_commit::<Prepare, Commit>() };
    // SAFETY: the server has read its options, and the variables have these types in mysqld.h.
    let (has_own_threads, has_binlog, period) = unsafe {
        (
            tracking::watch_lock_waits()?,
            *try_find::<bool>(c"opt_bin_log")?,
            AtomicU32::from_ptr(try_find(c"sync_binlog_period")?),
        )
    };
    if !has_binlog {
        syncs::let_prepares_decide();
    }
    let xid = XidField::find()?;
    SERVER.get_or_init(|| Server {
        xid,
        binlog_sync_period: (has_binlog && has_own_threads).then_some(period),
    });
    Ok(())
}

/// Lists the prepared transactions at a start, and commits the library's own.
struct Recover;

impl Hook<*mut Xid, c_uint> for Recover {
    unsafe fn run(list: *mut Xid, room: c_uint) -> c_int {
        // SAFETY: the arguments are MariaDB's, and InnoDB has filled so many entries.
        unsafe {
            let found_count = stock().recover(list, room);
            let mut kept_count = 0;
            for index in 0..found_count as usize {
                let xid = list.add(index);
                if !(*xid).is_own() {
                    list.add(kept_count).write(*xid);
                    kept_count += 1;
                // After another crash, the next start would commit it again.
                } else if syncs::skipping_log_syncs(|| stock().commit_by_xid(xid)) != 0 {
                    calls::end("InnoDB has refused to finish a commit of the previous server");
                }
            }
            kept_count as c_int
        }
    }
}

unsafe extern "C" fn commit_transaction(session: Session, is_whole: bool) -> c_int {
    // A provisional transaction learns that everything it has seen is durable, even if it has changed nothing.
    let needed = is_whole.then(dependencies::dependency).flatten();
    let outer = STAGE.replace(Stage::Unprepared);
    // SAFETY: the arguments are MariaDB's.
    let error = unsafe { COMMIT_TRANSACTION.get()(session, is_whole) };
    STAGE.set(outer);
    needed.into_iter().for_each(dependencies::wait_for_others);
    error
}

struct Prepare;

impl Hook<Session, bool> for Prepare {
    unsafe fn run(session: Session, is_whole: bool) -> c_int {
        // SAFETY: the arguments are MariaDB's, and the session is this thread's.
        unsafe {
            let prepare = || stock().prepare(session, is_whole);
            if STAGE.get() == Stage::Outside || (!is_whole && defers_commit(session)) {
                return prepare();
            }
            STAGE.set(Stage::Prepared);
            match server().binlog_sync_period.map(|period| period.load(Ordering::Relaxed)) {
                Some(1) => syncs::skipping_log_syncs(prepare),
                _ => prepare(),
            }
        }
    }
}

/// Returns after the commit of the transaction's group, with `false` for success.
unsafe extern "C" fn write_to_binlog(binlog: *mut c_void, entry: *mut c_void) -> bool {
    let needed = dependencies::dependency();
    // SAFETY: the arguments are MariaDB's.
    let (has_failed, own) = groups::as_member_in_binlog(|| unsafe { WRITE_TO_BINLOG.get()(binlog, entry) });
    wait(own, needed);
    if STAGE.get() == Stage::Prepared && !has_failed {
        STAGE.set(Stage::InBinlog);
    }
    has_failed
}

struct Commit;

impl Hook<Session, bool> for Commit {
    unsafe fn run(session: Session, is_whole: bool) -> c_int {
        // SAFETY: the arguments are MariaDB's, and the session is this thread's.
        unsafe {
            let is_own_transaction = || !defers_commit(session) && !ALTERING.has_statement_of(session);
            let is_writing_commit = (is_whole || is_own_transaction()) && has_written(session, is_whole);
            let stage = if is_writing_commit { STAGE.get() } else { Stage::Outside };
            let needed = is_writing_commit.then(dependencies::dependency).flatten();
            let own = match stage {
                Stage::Unprepared => prepare_and_commit(session, is_whole),
                _ => 0,
            };
            let error = stock().commit(session, is_whole);
            match stage {
                Stage::Unprepared => wait(own, needed),
                // Another coordinator has decided it, or the binlog had nothing to log.
                Stage::Prepared => instance().into_iter().for_each(log::sync),
                Stage::Outside | Stage::InBinlog => {}
            }
            dependencies::set_settled(stage != Stage::Outside);
            error
        }
    }
}

/// Returns the number of changes that have to be durable before the commit is acknowledged.
unsafe fn prepare_and_commit(session: Session, is_whole: bool) -> u64 {
    // SAFETY: the session is this thread's, and is committing.
    unsafe {
        let prepare = || (server().xid).with_own_xid(session, || stock().prepare(session, is_whole));
        let (error, own) = if syncs::do_prepares_decide() {
            groups::as_member(prepare)
        } else {
            // Another transaction's prepare may have skipped the sync of this one.
            let error = prepare();
            instance().into_iter().for_each(log::sync);
            (error, 0)
        };
        // Only a transaction that InnoDB has already rolled back cannot be prepared.
        if error == 0 {
            stock().commit_ordered(session, is_whole);
        }
        own
    }
}

/// Waits for a commit itself, and for what it has read. The second matters only if it had nothing to log.
fn wait(own: u64, needed: Option<u64>) {
    instance().into_iter().for_each(|instance| instance.wait_for(own));
    needed.into_iter().for_each(dependencies::wait_for_others);
}

/// Whether the server has let the transaction change a table of InnoDB. It decides about two-phase commit by the same flag.
unsafe fn has_written(session: Session, is_whole: bool) -> bool {
    static WORD: OnceLock<usize> = OnceLock::new();
    // SAFETY: the symbol has this type in plugin.h, and only reads the first field of the engine's data.
    let find = || unsafe {
        let get: unsafe extern "C" fn(Session, usize) -> u64 = try_function(c"thd_get_ha_data").ok()?;
        thd::probe(|session| get(session, stock().address()))
    };
    let word = WORD.get_or_init(|| find().unwrap_or_else(|| calls::end("a session's data of InnoDB was not found")));
    // SAFETY: the session is this thread's.
    let part = unsafe { &(*session.cast::<u64>().add(*word).cast::<EngineData>()).parts[usize::from(is_whole)] };
    assert_eq!(
        part.next_and_engine[1],
        stock().address(),
        "the server commits only engines that it has registered"
    );
    part.flags & READ_WRITE != 0
}

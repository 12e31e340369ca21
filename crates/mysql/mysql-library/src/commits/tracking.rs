//! The hooks through which the library follows statements, table locks and waits for row locks.

use std::ffi::{c_char, c_int, c_void};
use std::io;

use innodb_library::commits::tracking::{self, Dialect};
use innodb_library::patches::Stock;
use innodb_library::symbols::try_find;

use super::{archives, innodb};
use crate::tables::{self, Handler};
use crate::thd::{Commands, Session, THD, is_ddl};

/// `THD_event_functions`.
#[repr(C)]
struct Callbacks {
    begin_wait: unsafe extern "C" fn(Session, c_int),
    end_wait: extern "C" fn(Session),
    after_kill: usize,
}

static CALLBACKS: Callbacks = Callbacks {
    begin_wait: tracking::begin_wait,
    end_wait: tracking::end_wait,
    after_kill: 0,
};
static DIALECT: Dialect = Dialect {
    tracked: Commands::named(&[c"show_replica_status"]),
    is_in_transaction,
    is_ddl,
};
/// It commits a prepared transaction without `ha_commit_trans`.
static XA_COMMIT: Commands = Commands::named(&[c"xa_commit"]);

static EXECUTE: Stock<unsafe extern "C" fn(Session, bool) -> c_int> = Stock::new();
static SEND_BINLOG: Stock<unsafe extern "C" fn(Session, *mut c_char, u64, *mut c_void, u32)> = Stock::new();
static LOCK: Stock<unsafe extern "C" fn(Handler, Session, c_int) -> c_int> = Stock::new();

/// Must run before MySQL's `main`.
pub(super) fn install() -> io::Result<()> {
    tracking::install()?;
    // SAFETY: the process has one thread, and the names of the symbols encode their types. Only a thread pool sets other callbacks.
    unsafe {
        *try_find(c"_ZN26Connection_handler_manager15event_functionsE")? = &raw const CALLBACKS;
        EXECUTE.wrap(c"_Z21mysql_execute_commandP3THDb", execute)?;
        SEND_BINLOG.wrap(c"_Z17mysql_binlog_sendP3THDPcyP8Gtid_setj", send_binlog)?;
        LOCK.wrap(c"_ZN7handler16ha_external_lockEP3THDi", lock)
    }
}

unsafe fn is_in_transaction(session: Session) -> bool {
    // SAFETY: the session is this thread's.
    unsafe { (THD.is_in_transaction)(session) }
}

unsafe extern "C" fn execute(session: Session, is_first_level: bool) -> c_int {
    // SAFETY: the arguments are MySQL's, and the session is this thread's.
    unsafe {
        tracking::execute(&DIALECT, session, |_| {
            let run = || EXECUTE.get()(session, is_first_level);
            let error = match XA_COMMIT.has_statement_of(session) {
                true => innodb::around_commit(true, run),
                false => run(),
            };
            archives::flush_locked();
            error
        })
    }
}

unsafe extern "C" fn send_binlog(session: Session, file: *mut c_char, position: u64, gtids: *mut c_void, flags: u32) {
    // SAFETY: the arguments are MySQL's.
    tracking::send_binlog(|| unsafe { SEND_BINLOG.get()(session, file, position, gtids, flags) });
}

/// A statement locks its tables, and those of its triggers and functions, before it reads any.
unsafe extern "C" fn lock(handler: Handler, session: Session, mode: c_int) -> c_int {
    // SAFETY: the arguments are MySQL's.
    unsafe {
        let may_write = mode == libc::F_WRLCK;
        if tables::is_writer_only(handler) {
            archives::note_lock(handler, mode);
            if mode != libc::F_UNLCK {
                tracking::note_other_table(may_write);
            }
        } else if mode != libc::F_UNLCK
            && let Some(names) = tables::names_in_innodb(handler, session)
        {
            tracking::note_table(names, may_write);
        }
        LOCK.get()(handler, session, mode)
    }
}

//! Runs a statement of the library on all writers, at one position of Galera's order, as DDL is run.

use std::cell::Cell;
use std::ffi::{c_char, c_int, c_uint};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use crate::symbols::function;
use crate::thd::{Session, THD, raise};
use crate::{maintenance, threads};

/// Only the global form of `wsrep_on` also registers a local session with Galera.
const SETTINGS: &str = "SET sql_log_off = 1, slow_query_log = 0, sql_mode = '', NAMES utf8mb4, autocommit = 1, tx_read_only = 0, \
    max_statement_time = 0, GLOBAL wsrep_on = ON";
/// `ER_UNKNOWN_COM_ERROR`, with which Galera says that it is not ready, and `ER_QUERY_INTERRUPTED`.
const NOT_READY: c_uint = 1047;
const INTERRUPTED: c_uint = 1317;
const KILL_POLL: Duration = Duration::from_millis(2);

/// The number and the message of an error.
pub(super) type Failure = (c_uint, String);
/// Runs one statement on all writers.
pub(super) type Run<'a> = &'a dyn Fn(&str) -> Result<(), Failure>;

thread_local! {
    static IS_REQUESTED: Cell<bool> = const { Cell::new(false) };
}

/// Does some work in a local session, on another thread and outside this thread's transaction.
///
/// An earlier write set may need that transaction's locks. Galera then kills the statement, which ends the wait.
pub(super) fn in_session<T: Send + 'static>(
    work: impl FnOnce(Run<'_>) -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    let (sender, outcome) = mpsc::channel();
    let not_ready = |error: std::io::Error| (NOT_READY, error.to_string());
    let serve = move || {
        let outcome = maintenance::in_session(|session| {
            session.query(SETTINGS)?;
            Ok(work(&|statement| {
                IS_REQUESTED.set(true);
                session
                    .query(statement)
                    .map(drop)
                    .map_err(|error| (session.error_number(), error.to_string()))
            }))
        });
        // A statement that was killed does not need it.
        drop(sender.send(outcome.map_err(not_ready).flatten()));
    };
    threads::without_signals(serve).map_err(not_ready)?;
    loop {
        match outcome.recv_timeout(KILL_POLL) {
            Ok(outcome) => return outcome,
            Err(RecvTimeoutError::Timeout) if !is_killed() => {}
            Err(_) => return Err((INTERRUPTED, "Query execution was interrupted".to_owned())),
        }
    }
}

fn is_killed() -> bool {
    let session = (THD.current)();
    // SAFETY: the session is this thread's, and the symbol has this type in service_kill_statement.h.
    !session.is_null() && unsafe { function::<unsafe extern "C" fn(Session) -> c_int>(c"thd_kill_level")(session) } != 0
}

/// Sends the statement if it is such a one, and tells whether it has got its position. The server releases that at its end.
///
/// # Safety
/// The session must be this thread's, and be about to run its statement.
pub(super) unsafe fn enter_if_requested(session: Session) -> Option<bool> {
    type Enter = unsafe extern "C" fn(Session, *const c_char, usize, usize, usize, usize, usize) -> c_int;
    // SAFETY: the name of the symbol encodes this type, and all but the database may be null. No database has a name that ends with
    // a blank, so the statement conflicts with no transaction.
    IS_REQUESTED.take().then(|| unsafe {
        let enter: Enter = function(
            c"_Z24wsrep_to_isolation_beginP3THDPKcS2_PK10TABLE_LISTPK10Alter_infoPKSt6vectorIN5wsrep3keyESaISB_EEPK14HA_CREATE_INFO",
        );
        let has_entered = enter(session, c"borealis ".as_ptr(), 0, 0, 0, 0, 0) == 0 && (THD.is_in_total_order)(session);
        if !has_entered {
            raise(NOT_READY, "This writer cannot reach the others");
        }
        has_entered
    })
}

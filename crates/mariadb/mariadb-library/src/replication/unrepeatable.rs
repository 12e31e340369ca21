//! Recognizes the changes that binlog events might not reproduce on another server.
//!
//! Invariant: the statement that commits such a change has a [`reason`] before the events leave this server.
//!
//! Source: log_event_server.cc, row0ins.cc (bulk insert) and row0mysql.cc (`row_update_cascade_for_mysql`) of MariaDB 10.11.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ffi::{c_int, c_uint};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Mutex, OnceLock};

use innodb_library::replication::settings;
use innodb_messages::repeatability::{Repeatability, may_ignore_duplicates};

use super::comparison;
use crate::audit;
use crate::instance::locked;
use crate::patches::Stock;
use crate::plugins::bytes;
use crate::restrictions::session::statement_of;
use crate::symbols::function;
use crate::system_variables::Scope;
use crate::tables::Kind;
use crate::thd::{Commands, Session, THD, defers_commit, is_galera_applier, is_in_transaction};

/// `OPTION_NO_FOREIGN_KEY_CHECKS` and `OPTION_RELAXED_UNIQUE_CHECKS`, which together let InnoDB fill an empty table without undo records.
const BULK_INSERT: u64 = 1 << 26 | 1 << 27;
const BULK_REASON: &str = "InnoDB may have undone a whole bulk insert";
/// A replica takes these from the first row event of a statement.
const ROW_EVENT_SETTINGS: [&str; 3] = ["foreign_key_checks", "unique_checks", "check_constraint_checks"];

type QueryEvent = unsafe extern "C" fn(usize, Session, *const u8, usize, bool, bool, bool, c_int);
type HistoryTime = unsafe extern "C" fn(Session, *mut u8);
type RunTrigger = unsafe extern "C" fn(usize, Session, usize, usize, usize) -> bool;
type RunFunction = unsafe extern "C" fn(usize, Session, usize, c_uint, usize, usize, usize) -> bool;

static QUERY_EVENT: Stock<QueryEvent> = Stock::new();
static HISTORY_TIME: Stock<HistoryTime> = Stock::new();
static RUN_TRIGGER: Stock<RunTrigger> = Stock::new();
static RUN_FUNCTION: Stock<RunFunction> = Stock::new();

static NEVER_COMMITTING: Commands = Commands::named(&[
    c"select",
    c"insert",
    c"insert_select",
    c"replace",
    c"update",
    c"delete",
    c"savepoint",
    c"rollback",
    c"rollback_to_savepoint",
]);
static TRANSACTION_ENDS: Commands = Commands::named(&[c"begin", c"commit", c"rollback"]);
static INSERTING: Commands = Commands::named(&[c"insert", c"insert_select", c"load", c"create_table"]);
static SAVEPOINT: Commands = Commands::named(&[c"savepoint"]);
static PARTIAL_ROLLBACK: Commands = Commands::named(&[c"rollback_to_savepoint"]);
pub(super) static CREATE_TABLE: Commands = Commands::named(&[c"create_table"]);

/// Called when a statement gets its reason.
static ANNOUNCE: OnceLock<fn(&str)> = OnceLock::new();
/// The reasons of open transactions, by connection ID. With a thread pool, the commit may run on another thread.
static TRANSACTIONS: Mutex<BTreeMap<u64, String>> = Mutex::new(BTreeMap::new());
/// Whether there are any, so that an ordinary statement takes no lock.
static HAS_TRANSACTIONS: AtomicBool = AtomicBool::new(false);

thread_local! {
    static REASON: RefCell<Option<String>> = const { RefCell::new(None) };
    static IS_IN_TRIGGER_OR_FUNCTION: Cell<bool> = const { Cell::new(false) };
    /// How many tables of InnoDB this thread has locked for writing.
    static WRITTEN_COUNT: Cell<u64> = const { Cell::new(0) };
}

/// How a statement has ended.
pub(super) struct Executed {
    pub(super) error: c_int,
    /// It has committed rows for which there are no events.
    pub(super) has_unlogged_rows: bool,
}

/// Must run before MariaDB's `main`.
pub(super) fn install(announce: fn(&str)) -> io::Result<()> {
    ANNOUNCE.get_or_init(|| announce);
    // SAFETY: the process has one thread, and the names of the symbols encode these types.
    unsafe {
        QUERY_EVENT.wrap(c"_ZN15Query_log_eventC1EP3THDPKcmbbbi", query_event)?;
        HISTORY_TIME.wrap(c"_Z24thd_get_query_start_dataP3THDPc", history_time)?;
        RUN_TRIGGER.wrap(
            c"_ZN7sp_head15execute_triggerEP3THDPK25st_mysql_const_lex_stringS4_P13st_grant_info",
            run_trigger,
        )?;
        RUN_FUNCTION.wrap(
            c"_ZN7sp_head16execute_functionEP3THDPP4ItemjP5FieldPP11sp_rcontextP11Query_arena",
            run_function,
        )
    }
}

/// Why no other server may apply what this thread's statement commits.
pub(super) fn reason() -> Option<String> {
    REASON.with_borrow(Clone::clone)
}

/// Gives this thread's statement a reason.
pub(super) fn mark(why: &str) {
    if REASON.replace(Some(why.to_owned())).is_none() {
        ANNOUNCE.get().expect("the hooks are installed")(why);
    }
}

/// Runs a statement of this server's own sessions, and carries its reason to the end of its transaction.
///
/// # Safety
/// The session must be this thread's.
pub(super) unsafe fn watch(session: Session, execute: impl FnOnce() -> c_int) -> Executed {
    // SAFETY: see above.
    unsafe {
        // A duplicate undoes a bulk insert even if the statement then succeeds.
        if (THD.options)(session, BULK_INSERT) == BULK_INSERT
            && INSERTING.has_statement_of(session)
            && may_ignore_duplicates(&statement_of(session))
        {
            note(session, BULK_REASON);
        }
        if IS_IN_TRIGGER_OR_FUNCTION.get() {
            // If the calling statement fails, InnoDB keeps the rows from before the savepoint, and the binlog does not.
            if SAVEPOINT.has_statement_of(session) {
                note(session, "a trigger or a function has set a savepoint");
            }
            return Executed {
                error: execute(),
                has_unlogged_rows: false,
            };
        }
        let (id, written_count) = ((THD.id)(session), WRITTEN_COUNT.get());
        let earlier = transaction_reason(id);
        earlier.iter().for_each(|why| note(session, why));
        let error = execute();

        let has_rolled_back = error != 0 || PARTIAL_ROLLBACK.has_statement_of(session);
        let is_bulk = has_rolled_back && (THD.options)(session, BULK_INSERT) == BULK_INSERT;
        let why = REASON.take().or_else(|| is_bulk.then(|| BULK_REASON.to_owned()));
        if !is_in_transaction(session) || (error == 0 && TRANSACTION_ENDS.has_statement_of(session)) {
            set_transaction_reason(id, None);
            comparison::note_transaction_end();
        } else if why.is_some() {
            set_transaction_reason(id, why);
        }
        // A `CREATE TABLE ... SELECT` that fails commits what its stored functions have written to other tables, but does not log it.
        let has_unlogged_rows =
            error != 0 && CREATE_TABLE.has_statement_of(session) && written_count + 1 < WRITTEN_COUNT.get();
        Executed {
            error,
            has_unlogged_rows,
        }
    }
}

fn transaction_reason(id: u64) -> Option<String> {
    HAS_TRANSACTIONS
        .load(SeqCst)
        .then(|| locked(&TRANSACTIONS).get(&id).cloned())?
}

fn set_transaction_reason(id: u64, why: Option<String>) {
    if why.is_some() || HAS_TRANSACTIONS.load(SeqCst) {
        let mut transactions = locked(&TRANSACTIONS);
        match why {
            Some(why) => transactions.insert(id, why),
            None => transactions.remove(&id),
        };
        HAS_TRANSACTIONS.store(!transactions.is_empty(), SeqCst);
    }
}

/// A table was locked for writing.
///
/// # Safety
/// The session must be this thread's.
pub(super) unsafe fn note_write(session: Session, kind: Kind) {
    match kind {
        Kind::Transactional => WRITTEN_COUNT.set(WRITTEN_COUNT.get() + 1),
        // SAFETY: see above.
        Kind::Registry => unsafe { note(session, "a table is versioned by transaction ID") },
        _ => {}
    }
}

pub(super) fn note_assignment(name: &str) {
    if IS_IN_TRIGGER_OR_FUNCTION.get() && ROW_EVENT_SETTINGS.contains(&name) {
        mark(&format!("a trigger or a function has set {name}"));
    }
}

/// The session's transaction has made such a change. The other servers go on until it may commit.
unsafe fn note(session: Session, why: &str) {
    // SAFETY: the session is this thread's.
    unsafe {
        if is_galera_applier(session) {
            return;
        }
        // The row events of an external source are no statements, so nothing would end the mark. The comparison covers them.
        if (THD.is_replica)(session) {
            return;
        }
        let may_commit = IS_IN_TRIGGER_OR_FUNCTION.get() || !NEVER_COMMITTING.has_statement_of(session);
        if may_commit || !defers_commit(session) {
            mark(why);
        } else {
            set_transaction_reason((THD.id)(session), Some(why.to_owned()));
        }
    }
}

/// Every statement that other servers run as text passes through this constructor.
unsafe extern "C" fn query_event(
    event: usize,
    session: Session,
    text: *const u8,
    length: usize,
    is_transactional: bool,
    is_direct: bool,
    omits_database: bool,
    error: c_int,
) {
    // SAFETY: the arguments are MariaDB's. Only the end of a transaction can belong to another thread's session.
    unsafe {
        let repeatability = Repeatability::of(bytes(text, length as c_uint));
        if repeatability != Repeatability::Always && !is_galera_applier(session) {
            // An event has the time zone and the microseconds only once they were used, but Galera sends it before the statement runs.
            function::<unsafe extern "C" fn(Session) -> Time>(c"_ZN3THD16query_start_TIMEEv")(session);
            if let Some(why) = obstacle(session, repeatability).filter(|_| !audit::IS_INTERNAL.get()) {
                mark(&why);
            }
        }
        QUERY_EVENT.get()(
            event,
            session,
            text,
            length,
            is_transactional,
            is_direct,
            omits_database,
            error,
        );
    }
}

/// Room for a `MYSQL_TIME`.
#[repr(C)]
struct Time([u64; 5]);

unsafe fn obstacle(session: Session, repeatability: Repeatability) -> Option<String> {
    // SAFETY: the session is this thread's.
    unsafe {
        if repeatability == Repeatability::Unknown {
            return Some("a statement might have another result on another server".to_owned());
        }
        if (THD.has_temporary_tables)(session) {
            return Some("DDL has run in a session with temporary tables".to_owned());
        }
        let name = [Scope::Session, Scope::Global]
            .into_iter()
            .find_map(settings::changed)?;
        Some(format!("DDL has run with a changed {name}"))
    }
}

/// InnoDB asks for the statement's time only for a cascade. Row events lack its microseconds.
unsafe extern "C" fn history_time(session: Session, time: *mut u8) {
    // SAFETY: the arguments are MariaDB's.
    unsafe {
        note(session, "a foreign key has changed a system-versioned table");
        HISTORY_TIME.get()(session, time);
    }
}

unsafe extern "C" fn run_trigger(
    trigger: usize,
    session: Session,
    database: usize,
    table: usize,
    grants: usize,
) -> bool {
    // SAFETY: the arguments are MariaDB's.
    within_statement(|| unsafe { RUN_TRIGGER.get()(trigger, session, database, table, grants) })
}

unsafe extern "C" fn run_function(
    function: usize,
    session: Session,
    arguments: usize,
    count: c_uint,
    result: usize,
    context: usize,
    arena: usize,
) -> bool {
    // SAFETY: the arguments are MariaDB's.
    within_statement(|| unsafe { RUN_FUNCTION.get()(function, session, arguments, count, result, context, arena) })
}

fn within_statement(run: impl FnOnce() -> bool) -> bool {
    let outer = IS_IN_TRIGGER_OR_FUNCTION.replace(true);
    let has_failed = run();
    IS_IN_TRIGGER_OR_FUNCTION.set(outer);
    has_failed
}

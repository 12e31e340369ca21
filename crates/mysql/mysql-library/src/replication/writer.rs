//! The writer's hooks. It reports the changes that its binlog lacks or might not reproduce, and the statements that are not atomic.
//!
//! Invariant: readers learn of such a change before its commit, and it counts as open until its transaction has ended.

use std::cell::Cell;
use std::ffi::{c_int, c_void};
use std::io;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};

use innodb_library::audit;
use innodb_library::patches::Stock;
use innodb_library::replication::definitions::Changing;
use innodb_library::replication::writer::{NonAtomic, end_unrepeatable, is_unrepeatable, renew_readers};
use innodb_library::replication::{commit_pause, comparison, settings};
use innodb_library::server::{Scope, server};
use innodb_messages::repeatability::{Repeatability, bypasses_binlog};

use crate::system_variables::{Assignment, built_in, value};
use crate::thd::{Commands, Session, THD, Text, is_ddl};

/// The only value of each variable. For the first two, 2 means `ROW` and `FULL`.
const REQUIRED: [(&str, u64); 4] = [
    ("binlog_format", 2),
    ("binlog_row_image", 2),
    ("binlog_row_value_options", 0),
    ("binlog_transaction_compression", 0),
];
/// A replica takes these from the first row event of a statement.
const ROW_EVENT_SETTINGS: [&str; 2] = ["foreign_key_checks", "unique_checks"];

static NEVER_LOGGED: Commands = Commands::named(&[
    c"install_plugin",
    c"uninstall_plugin",
    c"install_component",
    c"uninstall_component",
    c"create_server",
    c"alter_server",
    c"drop_server",
    c"create_resource_group",
    c"alter_resource_group",
    c"drop_resource_group",
    c"import",
]);
/// These have the option `NO_WRITE_TO_BINLOG`. A change of partitions is logged in spite of it.
static OPTIONALLY_LOGGED: Commands = Commands::named(&[c"analyze", c"flush"]);
static XA_STEPS: Commands = Commands::named(&[c"xa_prepare", c"xa_commit", c"xa_rollback"]);
static SAVEPOINT: Commands = Commands::named(&[c"savepoint"]);
/// The statements within these are no part of a trigger or a function.
static CALLS: Commands = Commands::named(&[c"call_procedure", c"execute_sql"]);
static LOGS: LazyLock<usize> = LazyLock::new(|| built_in("sql_log_bin"));
/// Some session has assigned that variable.
static MAY_SKIP_BINLOG: AtomicBool = AtomicBool::new(false);

type QueryEvent = unsafe extern "C" fn(*mut c_void, Session, *const u8, usize, bool, bool, bool, c_int, bool);

static QUERY_EVENT: Stock<QueryEvent> = Stock::new();
static COMMIT: Stock<unsafe extern "C" fn(Session, bool, bool) -> c_int> = Stock::new();
static END_SESSION: Stock<unsafe extern "C" fn(Session)> = Stock::new();

thread_local! {
    /// This thread's statement has `sql_log_bin` off.
    static SKIPS_BINLOG: Cell<bool> = const { Cell::new(false) };
    /// Whether this thread's statement is within a trigger or a function, and whether one within it would be.
    static IS_IN_TRIGGER_OR_FUNCTION: Cell<[bool; 2]> = const { Cell::new([false; 2]) };
}

pub(super) fn install() -> io::Result<()> {
    // SAFETY: the process has one thread, and the names of the symbols encode their arguments.
    unsafe {
        QUERY_EVENT.wrap(c"_ZN15Query_log_eventC1EP3THDPKcmbbbib", query_event)?;
        COMMIT.wrap(c"_Z15ha_commit_transP3THDbb", commit)?;
        END_SESSION.wrap(c"_ZN3THD17release_resourcesEv", end_session)
    }
}

/// Runs a statement.
///
/// # Safety
/// The session must be this thread's.
pub(crate) unsafe fn execute(session: Session, is_outermost: bool, run: impl FnOnce() -> c_int) -> c_int {
    // SAFETY: see above. The variable is a Boolean.
    unsafe {
        let (is_xa_step, is_never_logged) = (
            XA_STEPS.has_statement_of(session),
            NEVER_LOGGED.has_statement_of(session)
                || (OPTIONALLY_LOGGED.has_statement_of(session)
                    && bypasses_binlog(&String::from_utf8_lossy((THD.statement)(session).bytes()))),
        );
        let _open = (is_xa_step || is_ddl(session)).then(|| (Changing::begin(), NonAtomic::begin()));
        let may_skip = MAY_SKIP_BINLOG.load(Ordering::Relaxed);
        let skipped = SKIPS_BINLOG.replace(may_skip && !*value::<bool>(*LOGS, session));
        let outer @ [_, is_within] = IS_IN_TRIGGER_OR_FUNCTION.get();
        IS_IN_TRIGGER_OR_FUNCTION.set([is_within, is_within || !CALLS.has_statement_of(session)]);
        // If the calling statement fails, InnoDB may keep rows that the binlog does not.
        if is_within && SAVEPOINT.has_statement_of(session) {
            mark("a trigger or a function has set a savepoint");
        }
        let error = run();
        if error == 0 && (is_never_logged || (is_xa_step && SKIPS_BINLOG.get())) {
            mark("a statement may have made a change without logging it");
        }
        IS_IN_TRIGGER_OR_FUNCTION.set(outer);
        SKIPS_BINLOG.set(skipped);
        if is_outermost && !(THD.is_in_transaction)(session) {
            comparison::note_transaction_end();
            end_unrepeatable();
        }
        error
    }
}

/// This thread has locked a table for writing. DDL locks those of the dictionary.
pub(crate) fn note_write() {
    comparison::note_write();
    if SKIPS_BINLOG.get() {
        mark("a session writes with sql_log_bin off");
    }
}

/// The error ends the sentence "NAME cannot be changed".
pub(crate) fn check_assignment(name: &str, is_global: bool, assignment: &mut Assignment) -> Result<(), &'static str> {
    let is_internal = audit::IS_INTERNAL.get() || !server().has_started();
    match name {
        // Local sessions and the init file stay out of a binlog that only others read. Readers need their changes.
        "sql_log_bin" if is_internal => assignment.number = 1,
        "sql_log_bin" => MAY_SKIP_BINLOG.store(true, Ordering::Relaxed),
        _ if IS_IN_TRIGGER_OR_FUNCTION.get()[0] && ROW_EVENT_SETTINGS.contains(&name) => {
            mark(&format!("a trigger or a function has set {name}"))
        }
        // A reload changes the settings of the readers, too.
        _ if !is_internal => settings::note_assignment(name, is_global),
        _ => {}
    }
    let Some((_, required)) = REQUIRED.into_iter().find(|(known, _)| *known == name) else {
        return Ok(());
    };
    // A session's default is the global value, and the global default is the required one.
    (assignment.value.is_null() || assignment.number == required)
        .then_some(())
        .ok_or("in a cluster with readers, which need every row change in the binlog")
}

fn mark(why: &str) {
    if !is_unrepeatable() {
        renew_readers(why);
    }
}

/// Every statement that readers run as text passes through this constructor.
#[allow(clippy::too_many_arguments, reason = "they are MySQL's")]
unsafe extern "C" fn query_event(
    event: *mut c_void,
    session: Session,
    text: *const u8,
    length: usize,
    is_transactional: bool,
    is_direct: bool,
    omits_database: bool,
    error: c_int,
    ignores_command: bool,
) {
    // SAFETY: the arguments are MySQL's.
    unsafe {
        match Repeatability::of(Text(text, length).bytes()) {
            Repeatability::Always => {}
            _ if audit::IS_INTERNAL.get() || !server().has_started() => {}
            Repeatability::Unknown => mark("a statement might have another result on another server"),
            Repeatability::InPlainSession => {
                if let Some(name) = [Scope::Session, Scope::Global].into_iter().find_map(settings::changed) {
                    mark(&format!("DDL has run with a changed {name}"));
                }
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
            ignores_command,
        );
    }
}

unsafe extern "C" fn commit(session: Session, is_whole: bool, ignores_read_lock: bool) -> c_int {
    // SAFETY: the arguments are MySQL's.
    commit_pause::around(|| unsafe { COMMIT.get()(session, is_whole, ignores_read_lock) })
}

/// It rolls an open transaction back.
unsafe extern "C" fn end_session(session: Session) {
    let is_own = crate::thd::session() == Some(session);
    // SAFETY: the argument is MySQL's.
    unsafe { END_SESSION.get()(session) };
    if is_own {
        end_unrepeatable();
    }
}

//! The hooks through which every statement, table lock and assignment passes. They call the rules of the server's role.

use std::cell::Cell;
use std::ffi::c_int;
use std::io;

use innodb_library::commits::dependencies;
use innodb_library::patches::Stock;
use innodb_library::read_only::REFUSAL;
use innodb_library::server::Scope;
use innodb_library::{growth, sessions, setup};
use innodb_messages::Role;
use innodb_session::PinReason;

use crate::replication::{reader, writer};
use crate::system_variables::{Assignment, Variable};
use crate::tables::{self, Handler};
use crate::thd::{Commands, Session, prevent};

/// The error of a handler for a read-only table.
const TABLE_IS_READ_ONLY: c_int = 165;

static PREPARE: Commands = Commands::named(&[c"prepare_sql"]);
/// The session keeps its resource group, and the format description of a binlog.
static HIDDEN_SETTINGS: Commands = Commands::named(&[c"set_resource_group", c"binlog"]);
static OPEN_HANDLER: Commands = Commands::named(&[c"ha_open"]);

static EXECUTE: Stock<unsafe extern "C" fn(Session, bool) -> c_int> = Stock::new();
static LOCK: Stock<unsafe extern "C" fn(Handler, Session, c_int) -> c_int> = Stock::new();
static ASSIGN: Stock<unsafe extern "C" fn(&Variable, Session, *mut Assignment) -> bool> = Stock::new();
static IS_READ_ONLY: Stock<unsafe extern "C" fn(Session, bool) -> bool> = Stock::new();

thread_local! {
    /// How many statements this thread is within. Outside of any, it locks only the tables of the query logs.
    static DEPTH: Cell<u32> = const { Cell::new(0) };
}

/// Must run before MySQL's `main`.
pub(crate) fn install() -> io::Result<()> {
    // SAFETY: the process has one thread, and the names of the symbols encode their arguments.
    unsafe {
        EXECUTE.wrap(c"_Z21mysql_execute_commandP3THDb", execute)?;
        LOCK.wrap(c"_ZN7handler16ha_external_lockEP3THDi", lock)?;
        ASSIGN.wrap(c"_ZN7sys_var6updateEP3THDP7set_var", assign)?;
        IS_READ_ONLY.wrap(c"_Z14check_readonlyP3THDb", is_read_only)
    }
}

/// Runs one statement, also within a stored program.
unsafe extern "C" fn execute(session: Session, is_first_level: bool) -> c_int {
    let depth = DEPTH.replace(DEPTH.get() + 1);
    // SAFETY: the arguments are MySQL's, and the session is this thread's.
    let error = unsafe {
        if PREPARE.has_statement_of(session) {
            sessions::pin(PinReason::NamedStatement);
        } else if OPEN_HANDLER.has_statement_of(session) {
            sessions::pin(PinReason::Lock);
        } else if HIDDEN_SETTINGS.has_statement_of(session) {
            sessions::pin(PinReason::Setting);
        }
        let run = || {
            growth::around(growth::STATEMENTS.has_statement_of(session), || {
                EXECUTE.get()(session, is_first_level)
            })
        };
        match setup::setup().role {
            Role::Reader => reader::execute(session, || EXECUTE.get()(session, is_first_level)),
            _ if reader::changes_replication(session) && sessions::is_read_only() => {
                prevent(REFUSAL);
                1
            }
            Role::WriterWithReaders => writer::execute(session, depth == 0, run),
            _ => run(),
        }
    };
    DEPTH.set(depth);
    error
}

/// A statement locks its tables, and those of its triggers and functions, before it changes any.
unsafe extern "C" fn lock(handler: Handler, session: Session, mode: c_int) -> c_int {
    if mode != libc::F_UNLCK && DEPTH.get() != 0 {
        // SAFETY: the handler is MySQL's.
        let is_writer_only = unsafe { tables::is_writer_only(handler) };
        if is_writer_only && setup::role() == Some(Role::Reader) && !reader::may_use_any_table() {
            return TABLE_IS_READ_ONLY;
        }
        match (mode, is_writer_only) {
            (libc::F_WRLCK, true) => sessions::before_external_effect(),
            (libc::F_WRLCK, false) => sessions::note_write(true),
            _ => {}
        }
    }
    if mode == libc::F_WRLCK && setup::role() == Some(Role::WriterWithReaders) {
        writer::note_write();
    }
    // SAFETY: the arguments are MySQL's.
    unsafe { LOCK.get()(handler, session, mode) }
}

/// Carries out an assignment that MySQL has checked, and returns whether it has failed.
unsafe extern "C" fn assign(variable: &Variable, session: Session, assignment: *mut Assignment) -> bool {
    // SAFETY: the assignment belongs to this thread's statement.
    let (name, own) = (variable.name(), unsafe { &mut *assignment });
    let (is_readable, is_global) = (variable.remember(&name), own.scope == Scope::Global as c_int);
    let checked = match setup::setup().role {
        Role::Reader => reader::check_assignment(&name, is_global),
        Role::WriterWithReaders => writer::check_assignment(&name, is_global, own),
        _ => Ok(()),
    };
    if let Err(reason) = checked {
        prevent(&format!("{name} cannot be changed {reason}"));
        return true;
    }
    match (is_global, is_readable) {
        (true, _) => dependencies::suspend(),
        (false, true) => sessions::note_assigned(name.as_bytes()),
        (false, false) => sessions::pin(PinReason::Setting),
    }
    // SAFETY: the arguments are MySQL's.
    unsafe { ASSIGN.get()(variable, session, assignment) }
}

/// A read-only session has `super_read_only` on the writer, too.
unsafe extern "C" fn is_read_only(session: Session, raises: bool) -> bool {
    if setup::role() != Some(Role::Reader) && sessions::is_read_only() {
        if raises {
            prevent(REFUSAL);
        }
        return true;
    }
    // SAFETY: the arguments are MySQL's.
    unsafe { IS_READ_ONLY.get()(session, raises) }
}

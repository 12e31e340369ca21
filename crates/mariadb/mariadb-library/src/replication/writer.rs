//! The writer's hooks. It keeps the binlog complete, and reports the statements that do not commit together with it.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ffi::{c_int, c_uint};
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{LazyLock, Mutex};

use mariadb_messages::{Change, Statement};

use super::server::{self, Commands, Session, stock};
use super::tables::{self, Handler, Kind};
use super::variables::{self, Assignment};
use crate::instance::{instance, locked};
use crate::symbols::function;
use crate::{audit, maintenance};

/// The only value of each variable. For the first two, 2 means `ROW` and `FULL`.
const REQUIRED: [(&str, u64); 6] = [
    ("binlog_format", 2),
    ("binlog_row_image", 2),
    ("binlog_alter_two_phase", 0),
    ("log_bin_compress", 0),
    ("sql_log_bin", 1),
    ("sync_binlog", 1),
];
/// `CF_IMPLICIT_COMMIT_BEGIN`, which all DDL has.
const IMPLICIT_COMMIT: c_uint = 1 << 6;

/// These have that flag too, but change no data.
static HARMLESS: Commands =
    Commands::named(&[c"set_option", c"analyze", c"check", c"flush", c"backup", c"backup_lock"]);
static CREATE_TABLE: Commands = Commands::named(&[c"create_table"]);
static XA_STEPS: Commands = Commands::named(&[c"xa_prepare", c"xa_commit", c"xa_rollback"]);
static NEVER_LOGGED: Commands = Commands::named(&[
    c"install_plugin",
    c"uninstall_plugin",
    c"create_server",
    c"alter_server",
    c"drop_server",
]);
static COMMITS_IMPLICITLY: LazyLock<unsafe extern "C" fn(Session, c_uint) -> bool> =
    // SAFETY: the symbol has this type in sql_parse.h.
    LazyLock::new(|| unsafe { function(c"_Z27stmt_causes_implicit_commitP3THDj") });
static BEGUN_COUNT: AtomicU64 = AtomicU64::new(0);
/// The system tables that are locked for writing, by the addresses of their handlers.
static LOCKED: Mutex<BTreeMap<usize, NonAtomic>> = Mutex::new(BTreeMap::new());

thread_local! {
    /// This thread's statement has changed something that the binlog may lack.
    static IS_UNLOGGED: Cell<bool> = const { Cell::new(false) };
    /// How many tables of InnoDB this thread has locked for writing.
    static WRITTEN_COUNT: Cell<u64> = const { Cell::new(0) };
}

/// Marks a statement that changes the data and the binlog in separate steps, until it is dropped.
struct NonAtomic(u64);

impl NonAtomic {
    fn begin() -> Option<NonAtomic> {
        let mut order = instance()?.order();
        order.tell(Change::Statement(Statement::Began));
        Some(NonAtomic(BEGUN_COUNT.fetch_add(1, Ordering::Relaxed) + 1))
    }
}

impl Drop for NonAtomic {
    fn drop(&mut self) {
        if let Some(instance) = instance() {
            instance.order().tell(Change::Statement(Statement::Ended(self.0)));
        }
    }
}

pub(super) fn install() -> io::Result<()> {
    LazyLock::force(&COMMITS_IMPLICITLY);
    server::wrap(execute, lock).and_then(|()| variables::install(check_assignment))
}

unsafe extern "C" fn execute(session: Session, is_prepared: bool) -> c_int {
    // SAFETY: the arguments are MariaDB's, and the session is this thread's.
    unsafe {
        let is_ddl = COMMITS_IMPLICITLY(session, IMPLICIT_COMMIT) && !HARMLESS.has_statement_of(session);
        let is_never_logged = is_ddl && NEVER_LOGGED.has_statement_of(session);
        let _open = (is_ddl || XA_STEPS.has_statement_of(session)).then(NonAtomic::begin);
        let (is_creation, written_count) = (is_ddl && CREATE_TABLE.has_statement_of(session), WRITTEN_COUNT.get());
        let error = (stock().execute)(session, is_prepared);
        // A `CREATE TABLE ... SELECT` that fails commits what its stored functions have written to other tables, but does not log it.
        let has_lost_rows = is_creation && error != 0 && written_count + 1 < WRITTEN_COUNT.get();
        if (IS_UNLOGGED.take() || has_lost_rows || (is_never_logged && error == 0))
            && let Some(instance) = instance()
        {
            instance.order().tell(Change::Statement(Statement::Unlogged));
            instance.sync();
        }
        error
    }
}

unsafe extern "C" fn lock(handler: *const Handler, session: Session, mode: c_int) -> c_int {
    // SAFETY: the arguments are MariaDB's.
    let (kind, error) = unsafe { (tables::kind(handler, session), (stock().lock)(handler, session, mode)) };
    match (kind, mode) {
        (Kind::System, libc::F_WRLCK) if error == 0 => {
            locked(&LOCKED).extend(NonAtomic::begin().map(|open| (handler.addr(), open)))
        }
        (Kind::System, libc::F_UNLCK) => drop(locked(&LOCKED).remove(&handler.addr())),
        (Kind::Transactional, libc::F_WRLCK) => WRITTEN_COUNT.set(WRITTEN_COUNT.get() + 1),
        (Kind::Registry, libc::F_WRLCK) => IS_UNLOGGED.set(true),
        _ => {}
    }
    error
}

fn check_assignment(name: &str, assignment: &mut Assignment) -> Result<(), &'static str> {
    let Some((_, required)) = REQUIRED.into_iter().find(|(known, _)| *known == name) else {
        return Ok(());
    };
    // Maintenance sessions and the init file stay out of a binlog that only others read. Readers need their changes.
    if name == "sql_log_bin" && (audit::IS_INTERNAL.get() || !maintenance::is_open()) {
        assignment.number = required;
    }
    // A session's default is the global value.
    let keeps_value = if assignment.is_default() {
        !assignment.is_global()
    } else {
        assignment.number == required
    };
    keeps_value
        .then_some(())
        .ok_or("in a cluster with readers, which need every row change in the binlog")
}

//! The writer's hooks. It keeps the binlog complete, and reports the statements that do not commit together with it.

use std::collections::BTreeMap;
use std::ffi::c_int;
use std::io;
use std::sync::Mutex;

use innodb_library::replication::writer::{NonAtomic, end_unrepeatable, renew_readers};
use innodb_library::replication::{commit_pause, comparison};
use innodb_messages::repeatability::bypasses_binlog;

use super::definitions::{Changing, is_ddl, is_replicated_ddl};
use super::variables::{self, Assignment};
use super::{read_only, server, unrepeatable};
use crate::instance::locked;
use crate::patches::Stock;
use crate::restrictions::session::statement_of;
use crate::tables::{self, Handler, Kind};
use crate::thd::{Commands, Session, THD, XA_STEPS};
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

static NEVER_LOGGED: Commands = Commands::named(&[
    c"install_plugin",
    c"uninstall_plugin",
    c"create_server",
    c"alter_server",
    c"drop_server",
]);
/// These have the option `NO_WRITE_TO_BINLOG`.
static OPTIONALLY_LOGGED: Commands = Commands::named(&[c"alter_table", c"flush"]);
static COMMIT: Stock<unsafe extern "C" fn(Session, bool) -> c_int> = Stock::new();
/// The system tables that are locked for writing, by the addresses of their handlers.
static LOCKED: Mutex<BTreeMap<usize, NonAtomic>> = Mutex::new(BTreeMap::new());

pub(super) fn install() -> io::Result<()> {
    server::wrap(execute, lock)?;
    variables::install(check_assignment)?;
    unrepeatable::install(renew_readers)?;
    // SAFETY: this runs before `main`, and the name of the symbol encodes this type.
    unsafe { COMMIT.wrap(c"_Z15ha_commit_transP3THDb", commit) }
}

unsafe extern "C" fn commit(session: Session, is_whole: bool) -> c_int {
    // SAFETY: the arguments are MariaDB's.
    commit_pause::around(|| unsafe { COMMIT.get()(session, is_whole) })
}

unsafe extern "C" fn execute(session: Session, is_prepared: bool) -> c_int {
    // SAFETY: the arguments are MariaDB's, and the session is this thread's.
    unsafe {
        let is_ddl = if (THD.is_replica)(session) {
            is_replicated_ddl(session)
        } else {
            is_ddl(session)
        };
        let _open = (is_ddl || XA_STEPS.has_statement_of(session)).then(|| (Changing::begin(), NonAtomic::begin()));
        let is_unlogged = NEVER_LOGGED.has_statement_of(session)
            || (OPTIONALLY_LOGGED.has_statement_of(session) && bypasses_binlog(&statement_of(session)));
        let executed = unrepeatable::watch(session, || read_only::execute(session, is_prepared));
        if executed.has_unlogged_rows || (executed.error == 0 && is_unlogged) {
            renew_readers("a statement has made a change without logging it");
        }
        if unrepeatable::reason().is_none() {
            end_unrepeatable();
        }
        executed.error
    }
}

unsafe extern "C" fn lock(handler: *const Handler, session: Session, mode: c_int) -> c_int {
    // SAFETY: the arguments are MariaDB's.
    let (kind, error) = unsafe { (tables::kind(handler, session), read_only::lock(handler, session, mode)) };
    match (kind, mode) {
        (Kind::System, libc::F_WRLCK) if error == 0 => {
            locked(&LOCKED).extend(NonAtomic::begin().map(|open| (handler.addr(), open)))
        }
        (Kind::System, libc::F_UNLCK) => drop(locked(&LOCKED).remove(&handler.addr())),
        (Kind::Transactional | Kind::Registry, libc::F_WRLCK) => {
            comparison::note_write();
            // SAFETY: the session is this thread's.
            unsafe { unrepeatable::note_write(session, kind) };
        }
        _ => {}
    }
    error
}

fn check_assignment(name: &str, assignment: &mut Assignment) -> Result<(), &'static str> {
    unrepeatable::note_assignment(name);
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

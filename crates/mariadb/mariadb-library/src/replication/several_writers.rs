//! The hooks of one of several writers. They refuse the changes that Galera would not replicate, or not with the same result.

use std::ffi::c_int;
use std::io;

use mariadb_messages::galera::{is_fixed_setting, may_differ_between_writers};

use super::server::{self, Commands, Session, refuse, stock};
use super::tables::{self, Handler, Kind};
use super::variables::{self, Assignment};
use crate::audit;
use crate::restrictions::session::statement_of;
use crate::symbols::function;

/// `HA_ERR_TABLE_READONLY`.
const READ_ONLY: c_int = 165;

static ALTER_TABLE: Commands = Commands::named(&[c"alter_table"]);
static LOAD_FUNCTION: Commands = Commands::named(&[c"create_udf"]);
static INBOUND_REPLICATION: Commands = Commands::named(&[c"start_slave", c"start_all_slaves", c"binlog"]);
/// `DROP FUNCTION` locks `mysql.func` to look for a loadable function, before it runs on all writers.
static ONLY_LOCKING: Commands = Commands::named(&[c"lock_tables", c"drop_function"]);
/// These run on all writers, or change no rows.
static MAINTENANCE: Commands = Commands::named(&[
    c"alter_table",
    c"create_index",
    c"drop_index",
    c"truncate",
    c"analyze",
    c"check",
    c"optimize",
    c"repair",
]);

pub(super) fn install() -> io::Result<()> {
    server::wrap(execute, lock).and_then(|()| variables::install(check_assignment))
}

unsafe extern "C" fn execute(session: Session, is_prepared: bool) -> c_int {
    // SAFETY: the arguments are MariaDB's, and the session is this thread's.
    unsafe {
        if INBOUND_REPLICATION.has_statement_of(session) {
            refuse("A cluster with several writers cannot be a replica");
        } else if LOAD_FUNCTION.has_statement_of(session) {
            refuse("A loadable function cannot be created, because DROP FUNCTION would remove it from one writer only");
        } else if ALTER_TABLE.has_statement_of(session) && may_differ_between_writers(&statement_of(session)) {
            refuse(
                "Each writer would fill the new column with other values: add a plain column, UPDATE it, and then MODIFY it",
            );
        } else {
            return (stock().execute)(session, is_prepared);
        }
    }
    1
}

unsafe extern "C" fn lock(handler: *const Handler, session: Session, mode: c_int) -> c_int {
    // SAFETY: the arguments are MariaDB's, and the session is this thread's.
    unsafe {
        let reason = match (tables::kind(handler, session), mode) {
            (Kind::WriterOnly, libc::F_WRLCK) => Some("does not use InnoDB: convert it with ALTER TABLE"),
            // A writer that has joined later lacks its rows.
            (Kind::WriterOnly, libc::F_RDLCK) if tables::class(handler) == c"7ha_heap" => {
                Some("is a MEMORY table: convert it with ALTER TABLE")
            }
            (Kind::System, libc::F_WRLCK) if is_unreplicated(session) && !ONLY_LOCKING.has_statement_of(session) => {
                Some("must be changed by a statement of its own")
            }
            _ => None,
        };
        let Some(reason) = reason.filter(|_| !MAINTENANCE.has_statement_of(session)) else {
            return (stock().lock)(handler, session, mode);
        };
        let [database, table] = tables::names(handler, session).map(|name| name.to_string_lossy());
        refuse(&format!(
            "The cluster has several writers, and {database}.{table} {reason}"
        ));
    }
    READ_ONLY
}

/// Whether this is an account's statement that the other writers do not run, too.
unsafe fn is_unreplicated(session: Session) -> bool {
    // SAFETY: both symbols have this type in service_wsrep.h.
    [c"wsrep_on", c"wsrep_thd_is_local"]
        .iter()
        .all(|name| unsafe { function::<unsafe extern "C" fn(Session) -> u8>(name)(session) != 0 })
}

fn check_assignment(name: &str, _: &mut Assignment) -> Result<(), &'static str> {
    let is_permitted = audit::IS_INTERNAL.get() || !is_fixed_setting(&name.to_ascii_lowercase());
    is_permitted.then_some(()).ok_or("in a cluster with several writers")
}

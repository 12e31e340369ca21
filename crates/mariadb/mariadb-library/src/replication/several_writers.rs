//! The hooks of one of several writers. A client's answer is the outcome on all of them, and what cannot be made so is refused.

mod departure;
mod keys;
mod outcomes;
mod partial_rollback;
mod sequences;
mod total_order;

use std::ffi::c_int;
use std::io;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use innodb_library::replication::settings;

use super::server::message_of;

pub(crate) use departure::departure_reason;
use mariadb_messages::galera::is_fixed_setting;

use super::definitions::{self, Changing};
use super::growth;
use super::server::{self, EXECUTE, LOCK, TABLE_IS_READ_ONLY, refuse};
use super::unrepeatable;
use super::variables::{self, Assignment};
use crate::audit;
use crate::instance::locked;
use crate::symbols::function;
use crate::system_variables::Scope;
use crate::tables::{self, Handler, Kind};
use crate::thd::{Commands, Session, is_galera_applier};
use innodb_library::replication::comparison::{self, Message};

/// The instance repeats its request more often than this.
const LEAD_TIME: Duration = Duration::from_secs(3);

static LEADS_UNTIL: Mutex<Option<Instant>> = Mutex::new(None);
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
    server::wrap(execute, lock)?;
    variables::install(check_assignment)?;
    // The reason travels with the write set.
    unrepeatable::install(|_| ())?;
    [
        departure::install,
        keys::install,
        outcomes::install,
        partial_rollback::install,
        sequences::install,
    ]
    .iter()
    .try_for_each(|install| install())
}

/// Answers [`mariadb_messages::galera::LEAD`].
pub(crate) fn lead() -> u64 {
    *locked(&LEADS_UNTIL) = Some(Instant::now() + LEAD_TIME);
    definitions::ended_count()
}

/// Sends a message of the comparison to all writers, if this one leads.
pub(super) fn send(message: Message) -> Option<()> {
    locked(&LEADS_UNTIL).filter(|end| Instant::now() < *end)?;
    let statement = innodb_messages::comparison::statement(&message.encode());
    total_order::in_session(move |run| run(&statement)).ok()
}

unsafe extern "C" fn execute(session: Session, is_prepared: bool) -> c_int {
    // SAFETY: the arguments are MariaDB's, and the session is this thread's.
    unsafe {
        if is_galera_applier(session) {
            return apply(session, is_prepared);
        }
        if INBOUND_REPLICATION.has_statement_of(session) {
            refuse("A cluster with several writers cannot be a replica");
            return 1;
        }
        if LOAD_FUNCTION.has_statement_of(session) {
            refuse("A loadable function cannot be created, because DROP FUNCTION would remove it from one writer only");
            return 1;
        }
        match total_order::enter_if_requested(session) {
            Some(true) => follow_comparison(session),
            Some(false) => return 1,
            None => {}
        }
        let changing = definitions::is_ddl(session).then(Changing::begin);
        let _statement = keys::begin_statement(session, changing.is_some());
        outcomes::settle(
            session,
            unrepeatable::watch(session, || match changing {
                // The other writers run it in any case.
                Some(_) => EXECUTE.get()(session, is_prepared),
                None => growth::execute(session, is_prepared),
            }),
        )
    }
}

/// Runs another writer's statement.
unsafe fn apply(session: Session, is_prepared: bool) -> c_int {
    // SAFETY: the arguments are MariaDB's, and the session is this thread's.
    unsafe {
        let changing = definitions::is_replicated_ddl(session).then(Changing::begin);
        if let Some(name) = changing.as_ref().and_then(|_| settings::changed(Scope::Global)) {
            departure::leave_here(format!("DDL might have another result with its changed {name}"));
        }
        follow_comparison(session);
        EXECUTE.get()(session, is_prepared)
    }
}

unsafe fn follow_comparison(session: Session) {
    // SAFETY: the session is this thread's.
    if let Some(message) = unsafe { message_of(session) } {
        comparison::follow(message, departure::leave);
    }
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
            (kind @ (Kind::Transactional | Kind::Registry), libc::F_WRLCK) => {
                comparison::note_write();
                unrepeatable::note_write(session, kind);
                None
            }
            _ => None,
        };
        let Some(reason) = reason.filter(|_| !MAINTENANCE.has_statement_of(session)) else {
            return LOCK.get()(handler, session, mode);
        };
        let [database, table] = tables::names(handler, session).map(|name| name.to_string_lossy());
        refuse(&format!(
            "The cluster has several writers, and {database}.{table} {reason}"
        ));
    }
    TABLE_IS_READ_ONLY
}

/// Whether this is an account's statement that the other writers do not run, too.
unsafe fn is_unreplicated(session: Session) -> bool {
    // SAFETY: both symbols have this type in service_wsrep.h.
    [c"wsrep_on", c"wsrep_thd_is_local"]
        .iter()
        .all(|name| unsafe { function::<unsafe extern "C" fn(Session) -> u8>(name)(session) != 0 })
}

fn check_assignment(name: &str, assignment: &mut Assignment) -> Result<(), &'static str> {
    unrepeatable::note_assignment(name);
    // A sequence with `INCREMENT BY 0` would advance differently on this writer.
    if name.starts_with("auto_increment_") && assignment.is_global() {
        return Err("globally while a cluster with several writers runs");
    }
    let is_permitted = audit::IS_INTERNAL.get() || !is_fixed_setting(&name.to_ascii_lowercase());
    is_permitted.then_some(()).ok_or("in a cluster with several writers")
}

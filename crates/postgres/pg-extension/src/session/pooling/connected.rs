//! Wherever PostgreSQL counts backends to know who is connected, the proxy's sessions are counted, too.
//!
//! A database is checked in the object access hook. There PostgreSQL has checked the user's rights, and holds the lock that keeps new
//! sessions out. Attached sessions count as well, because they may be detached while PostgreSQL waits for their backends.
//!
//! Source: dbcommands.c (`createdb`, `dropdb`, `RenameDatabase`, `movedb`), procarray.c (`CountOtherDBBackends`, `TerminateOtherDBBackends`) of
//! PostgreSQL 15.

use std::cell::Cell;
use std::io::{self, Read};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use wire_format::handover::{Call, Server};

use super::attachment;
use crate::binding::PgSqlErrorCode::{
    self, ERRCODE_INSUFFICIENT_PRIVILEGE, ERRCODE_OBJECT_IN_USE, ERRCODE_TOO_MANY_CONNECTIONS,
};
use crate::binding::pg_sys::SysCacheIdentifier::{AUTHOID, DATABASEOID};
use crate::binding::pg_sys::{self, FormData_pg_authid, FormData_pg_database, ObjectAccessType, Oid};
use crate::binding::{ErrorReport, PgLogLevel};
use crate::configuration::settings;
use crate::server::c_string::text;
use crate::server::process_local::ProcessLocal;
use crate::server::{catalog, errors, own_transaction, process};
use crate::session::endpoint;
use crate::version::access::TERMINATION_REFUSALS;

/// As long as PostgreSQL waits for other backends to end.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);
pub(super) const LEAVE_PAUSE: Duration = Duration::from_millis(20);

/// What a statement does to a database that it needs for itself.
#[derive(Clone, Copy)]
pub enum ExclusiveUse {
    Drop,
    ForcedDrop,
    Rename,
    /// It copies this one.
    Template(Oid),
}

/// The sessions of one role in one database.
struct Group {
    role: Oid,
    database: Oid,
    count: u32,
}

static USE: ProcessLocal<Cell<Option<ExclusiveUse>>> = ProcessLocal(Cell::new(None));

/// Before every utility statement.
pub fn expect(exclusive_use: Option<ExclusiveUse>) {
    USE.set(exclusive_use);
}

/// In the object access hook for a database: raises an error if sessions are in the statement's way.
#[inline(never)]
pub fn check_access(access: ObjectAccessType::Type, database: Oid) {
    match (USE.get(), access) {
        (Some(ExclusiveUse::Template(source)), ObjectAccessType::OAT_POST_CREATE) => {
            require_unused(source, "source database")
        }
        (Some(ExclusiveUse::Rename), ObjectAccessType::OAT_POST_ALTER) => require_unused(database, "database"),
        (Some(ExclusiveUse::Drop), ObjectAccessType::OAT_DROP) if is_droppable(database) => {
            require_unused(database, "database")
        }
        (Some(ExclusiveUse::ForcedDrop), ObjectAccessType::OAT_DROP) if is_droppable(database) => {
            let groups = groups(PgLogLevel::ERROR).into_iter();
            (groups.filter(|group| group.database == database)).for_each(|group| require_right_to_signal(group.role));
        }
        _ => {}
    }
}

/// Raises an error if a session, a backend or a prepared transaction uses the database, which this transaction has locked.
pub fn require_exclusive_use(database: Oid) {
    require_unused(database, "database");
    let (mut backends, mut prepared) = (0, 0);
    // SAFETY: it takes any OID, and writes the two counts.
    if unsafe { pg_sys::CountOtherDBBackends(database, &raw mut backends, &raw mut prepared) } {
        report_in_use(database, "database", backends.cast_unsigned(), prepared.cast_unsigned());
    }
}

/// After `DROP DATABASE`. With `FORCE`, PostgreSQL has terminated only the attached sessions.
pub fn note_dropped(database: u32) {
    if matches!(USE.take(), Some(ExclusiveUse::ForcedDrop))
        && let Err(error) = ask(Call::Dropped(server(), database))
    {
        errors::warn(format!(
            "detached sessions of the database end only with their next requests: {error}"
        ));
    }
}

/// At the end of a login: ends the process if the role or the database has as many sessions as its limit allows.
#[inline(never)]
pub(super) fn enforce_limits() {
    // SAFETY: in a transaction, after the login has set both; each cache has such rows.
    let rows = own_transaction::run(|| unsafe {
        let role = catalog::row::<FormData_pg_authid>(AUTHOID, pg_sys::GetAuthenticatedUserId().into());
        role.zip(catalog::row::<FormData_pg_database>(
            DATABASEOID,
            process::database().into(),
        ))
    });
    let Some((role, database)) = rows else { return };
    if role.rolsuper || role.rolconnlimit.max(database.datconnlimit) < 0 {
        return;
    }
    let groups = groups(PgLogLevel::FATAL);
    for (kind, name, limit, count) in [
        (
            "role",
            role.rolname,
            role.rolconnlimit,
            count(&groups, |group| group.role == role.oid),
        ),
        (
            "database",
            database.datname,
            database.datconnlimit,
            count(&groups, |group| group.database == database.oid),
        ),
    ] {
        if u32::try_from(limit).is_ok_and(|limit| limit <= count) {
            let message = format!("too many connections for {kind} \"{}\"", text(name.data.as_ptr()));
            report(ERRCODE_TOO_MANY_CONNECTIONS, message).report(PgLogLevel::FATAL);
        }
    }
}

/// PostgreSQL has better errors for the others.
fn is_droppable(database: Oid) -> bool {
    // SAFETY: in the statement's transaction; the cache has such rows.
    unsafe {
        let row = catalog::row::<FormData_pg_database>(DATABASEOID, database.into());
        database != process::database() && row.is_some_and(|row| !row.datistemplate)
    }
}

fn require_unused(database: Oid, kind: &str) {
    let is_own = database == process::database() && attachment::IS_WATCHED.load(Ordering::Relaxed);
    let began = Instant::now();
    loop {
        match count(&groups(PgLogLevel::ERROR), |group| group.database == database).saturating_sub(is_own.into()) {
            0 => return,
            _ if began.elapsed() < LEAVE_TIMEOUT => std::thread::sleep(LEAVE_PAUSE),
            sessions => return report_in_use(database, kind, sessions, 0),
        }
        pg_sys::check_for_interrupts();
    }
}

/// Raises the error for a database with so many other sessions and prepared transactions (`errdetail_busy_db`).
fn report_in_use(database: Oid, kind: &str, sessions: u32, prepared: u32) {
    let users = match (sessions, prepared) {
        (1, 0) => "is 1 other session".to_owned(),
        (_, 0) => format!("are {sessions} other sessions"),
        (0, 1) => "is 1 prepared transaction".to_owned(),
        (0, _) => format!("are {prepared} prepared transactions"),
        _ => format!("are {sessions} other session(s) and {prepared} prepared transaction(s)"),
    };
    // SAFETY: in the statement's transaction, which does not see its own change of the name yet.
    let name = text(unsafe { pg_sys::get_database_name(database) });
    report(
        ERRCODE_OBJECT_IN_USE,
        format!("{kind} \"{name}\" is being accessed by other users"),
    )
    .set_detail(format!("There {users} using the database."))
    .set_hint("\"borealis clients\" lists the sessions, and \"borealis clients terminate\" ends them.")
    .report(PgLogLevel::ERROR);
}

/// Raises an error unless the current user may terminate the sessions of this role.
pub(super) fn require_right_to_signal(role: Oid) {
    // SAFETY: these read the catalog in the statement's transaction, and take any OID.
    let message = unsafe {
        let has_rights_of = |role| pg_sys::has_privs_of_role(pg_sys::GetUserId(), role);
        if pg_sys::superuser_arg(role) && !pg_sys::superuser() {
            TERMINATION_REFUSALS[0]
        } else if !has_rights_of(role) && !has_rights_of(pg_sys::ROLE_PG_SIGNAL_BACKEND.into()) {
            TERMINATION_REFUSALS[1]
        } else {
            return;
        }
    };
    report(ERRCODE_INSUFFICIENT_PRIVILEGE, message.to_owned()).report(PgLogLevel::ERROR);
}

/// An error in PostgreSQL's own words, which programs look for.
fn report(code: PgSqlErrorCode, message: String) -> ErrorReport {
    ErrorReport::new(code, message, "borealis")
}

fn count(groups: &[Group], condition: impl Fn(&&Group) -> bool) -> u32 {
    groups.iter().filter(condition).map(|group| group.count).sum()
}

/// This instance's sessions that have finished their logins. If the proxy runs but does not answer, that is reported at this level.
fn groups(level: PgLogLevel) -> Vec<Group> {
    let answer = ask(Call::Sessions(server())).unwrap_or_else(|error| {
        let message = format!("borealis: cannot ask the proxy which sessions are connected: {error}");
        report(PgSqlErrorCode::ERRCODE_SYSTEM_ERROR, message)
            .set_hint("Check \"borealis status\", and try again.")
            .report(level);
        unreachable!("an error does not return")
    });
    let group = |words: &[[u8; 4]; 3]| {
        let [role, database, count] = words.map(u32::from_le_bytes);
        Group {
            role: role.into(),
            database: database.into(),
            count,
        }
    };
    answer.as_chunks().0.as_chunks().0.iter().map(group).collect()
}

/// The proxy's answer. It is empty if no proxy runs, and then no session is detached.
pub(super) fn ask(call: Call) -> io::Result<Vec<u8>> {
    let mut answer = Vec::new();
    if !settings::endpoint_socket().is_empty()
        && let Some(mut stream) = endpoint::call(call, &[])?
    {
        endpoint::answer(&stream)?.ok_or(io::ErrorKind::InvalidData)?;
        stream.read_to_end(&mut answer)?;
    }
    Ok(answer)
}

pub(super) fn server() -> Server {
    // SAFETY: a plain variable, and a look at shared memory.
    unsafe {
        Server {
            port: pg_sys::PostPortNumber as u16,
            is_writer: !pg_sys::RecoveryInProgress(),
        }
    }
}

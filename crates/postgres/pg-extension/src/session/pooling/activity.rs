//! Shows the sessions without a backend of their own in `pg_stat_activity`, and lets `pg_terminate_backend` and `pg_cancel_backend`
//! reach them. Such a session has a number in place of a process ID.
//!
//! An error of a stock function passes over these frames as it was raised.
//!
//! Source: pgstatfuncs.c (`pg_stat_get_activity`), signalfuncs.c of PostgreSQL 15.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use pg_session::listing::{FIRST_NUMBER, ListedSession};
use wire_format::handover::Call;

use super::connected::{self, LEAVE_PAUSE};
use crate::binding::pg_sys::{self, Datum, FunctionCallInfo, PGFunction, TimestampTz};
use crate::binding::{PgSqlErrorCode, guarded, pg_getarg};
use crate::server::c_string::text;
use crate::server::process_local::ProcessLocal;
use crate::server::{builtin_functions, errors, unguarded, values};
use crate::version::tuples;

/// What `pg_stat_activity` shows of an `application_name`.
const NAME_BYTES_MAX: usize = 63;

/// The sessions that one statement has listed, by what it has seen as their process IDs.
struct Listing {
    statement: TimestampTz,
    sessions: BTreeMap<i32, ListedSession>,
}

static STOCK: OnceLock<[PGFunction; 3]> = OnceLock::new();
static LISTING: ProcessLocal<RefCell<Option<Listing>>> = ProcessLocal(RefCell::new(None));

pub(super) fn install() {
    STOCK.get_or_init(|| {
        builtin_functions::replace([
            (c"pg_stat_get_activity", list),
            (c"pg_cancel_backend", cancel),
            (c"pg_terminate_backend", terminate),
        ])
    });
}

fn stock(at: usize) -> builtin_functions::Function {
    STOCK.get().and_then(|stock| stock[at]).expect("it was replaced")
}

/// Asks the proxy. If that does not answer, monitoring still gets the backends.
fn sessions() -> Vec<ListedSession> {
    let answer = connected::ask(Call::Activity(connected::server())).unwrap_or_else(|error| {
        errors::warn(format!(
            "detached sessions are missing, because the proxy does not answer: {error}"
        ));
        Vec::new()
    });
    let mut rest = answer.as_slice();
    Vec::from_iter(std::iter::from_fn(|| ListedSession::take(&mut rest)))
}

unsafe extern "C-unwind" fn list(call: FunctionCallInfo) -> Datum {
    // SAFETY: PostgreSQL's call, with one integer. The stock function materializes its result.
    unsafe {
        let only = pg_getarg::<i32>(call, 0).filter(|pid| *pid != -1);
        if only.is_some_and(|pid| pid < FIRST_NUMBER) {
            return stock(0)(call);
        }
        // The proxy is asked first, so that every backend that it names is old enough to be in the stock result.
        guarded(|| {
            let by_pid = |session: ListedSession| (session.backend.unwrap_or(session.number), session);
            LISTING.replace(Some(Listing {
                statement: unguarded::GetCurrentStatementStartTimestamp(),
                sessions: sessions().into_iter().map(by_pid).collect(),
            }));
        });
        let returned = stock(0)(call);
        guarded(|| {
            let result = &*(*call).resultinfo.cast::<pg_sys::ReturnSetInfo>();
            let listing = LISTING.take().expect("it was just set");
            let detached = listing.sessions.range(FIRST_NUMBER..);
            for (_, session) in detached.filter(|(number, _)| only.is_none_or(|only| only == **number)) {
                let may_see = |role: u32| pg_sys::has_privs_of_role(pg_sys::GetUserId(), role.into());
                let is_visible = may_see(pg_sys::ROLE_PG_READ_ALL_STATS) || may_see(session.identity.role);
                let row = tuples::columns(result.setDesc).iter().map(|column| {
                    let value = column_of(session, text(column.attname.data.as_ptr()), is_visible)?;
                    Some(values::parse(column.atttypid, &value))
                });
                pg_sys::tuplestore_puttuple(result.setResult, values::tuple(result.setDesc, &Vec::from_iter(row)));
            }
            LISTING.replace(Some(listing));
        });
        returned
    }
}

fn column_of(session: &ListedSession, name: &str, is_visible: bool) -> Option<String> {
    let printable = |byte: u8| {
        if (b' '..=b'~').contains(&byte) {
            byte.into()
        } else {
            '?'
        }
    };
    Some(match name {
        "pid" => session.number.to_string(),
        "datid" => session.identity.database.to_string(),
        "usesysid" => session.identity.role.to_string(),
        "application_name" => session
            .application
            .bytes()
            .take(NAME_BYTES_MAX)
            .map(printable)
            .collect(),
        "query" if !is_visible => "<insufficient privilege>".to_owned(),
        _ if !is_visible => return None,
        "query" => String::new(),
        "state" => "idle".to_owned(),
        "backend_type" => "client backend".to_owned(),
        "client_addr" => session.address?.ip().to_canonical().to_string(),
        "client_port" => session.address?.port().to_string(),
        _ => return None,
    })
}

unsafe extern "C-unwind" fn cancel(call: FunctionCallInfo) -> Datum {
    // SAFETY: PostgreSQL's call, with an integer that is not null.
    unsafe {
        match guarded(|| find(pg_getarg(call, 0).filter(|pid| FIRST_NUMBER <= *pid)?)) {
            Some(session) => guarded(|| signal(&session, Call::CancelSession(session.key))),
            None => return stock(1)(call),
        }
    }
    true.into()
}

unsafe extern "C-unwind" fn terminate(call: FunctionCallInfo) -> Datum {
    // SAFETY: PostgreSQL's call, with two integers that are not null.
    unsafe {
        let pid = pg_getarg::<i32>(call, 0).unwrap_or(0);
        let timeout_ms = pg_getarg::<i64>(call, 1).and_then(|ms| u64::try_from(ms).ok());
        let Some(timeout) = timeout_ms.filter(|_| FIRST_NUMBER <= pid).map(Duration::from_millis) else {
            let is_signaled = stock(2)(call);
            // A session that was listed with this backend may have left it since.
            guarded(|| find(pid).inspect(|session| signal(session, Call::TerminateSession(session.key))));
            return is_signaled;
        };
        let outcome = guarded(|| {
            let session = find(pid)?;
            signal(&session, Call::TerminateSession(session.key));
            Some(timeout.is_zero() || has_ended(&session, timeout))
        });
        // The stock function has the warning for an unknown process.
        outcome.map_or_else(|| stock(2)(call), Datum::from)
    }
}

/// The session that this statement has listed under this process ID, or else the one that has this number.
fn find(pid: i32) -> Option<ListedSession> {
    let listed = LISTING.with_borrow(|listing| {
        let is_current = |listing: &&Listing| listing.statement == unguarded::GetCurrentStatementStartTimestamp();
        listing.as_ref().filter(is_current)?.sessions.get(&pid).cloned()
    });
    let numbered = || {
        (FIRST_NUMBER <= pid)
            .then(sessions)?
            .into_iter()
            .find(|session| session.number == pid)
    };
    listed.or_else(numbered)
}

fn signal(session: &ListedSession, call: Call) {
    connected::require_right_to_signal(session.identity.role.into());
    if let Err(error) = connected::ask(call) {
        let message = format!("the proxy does not answer: {error}");
        errors::raise(
            PgSqlErrorCode::ERRCODE_SYSTEM_ERROR,
            message,
            "Check \"borealis status\", and try again.",
        );
    }
}

fn has_ended(session: &ListedSession, timeout: Duration) -> bool {
    let began = Instant::now();
    while sessions().iter().any(|other| other.key == session.key) {
        if timeout <= began.elapsed() {
            errors::warn(format!(
                "the session has not ended within {} milliseconds",
                timeout.as_millis()
            ));
            return false;
        }
        std::thread::sleep(LEAVE_PAUSE);
        pg_sys::check_for_interrupts();
    }
    true
}

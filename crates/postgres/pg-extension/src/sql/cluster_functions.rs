//! SQL functions about the cluster: who takes part, waiting for a reader, faults for trials. `cluster_functions.sql` declares them.

use std::sync::OnceLock;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use wire_format::feed::Directive;

use crate::binding::pg_sys::{self, Datum, FunctionCallInfo, PGFunction, Pg_finfo_record};
use crate::binding::{self, FromDatum, PgSqlErrorCode, Spi, pg_guard, pg_guard_ffi_boundary};
use crate::configuration::settings;
use crate::server::{builtin_functions, errors, log_position};
use crate::sql::functions::{datum, export, require_shared_memory};
use crate::storage::broker_client;

export!(pg_finfo_borealis_topology);
export!(pg_finfo_borealis_wait_for_lsn);
export!(pg_finfo_borealis_crash);
export!(pg_finfo_borealis_stall);

static STOCK_RELOAD: OnceLock<PGFunction> = OnceLock::new();

/// In the postmaster. Does nothing without `borealis.instance_pid`.
pub fn install() {
    if settings::instance_pid().is_some() {
        STOCK_RELOAD.get_or_init(|| builtin_functions::replace([(c"pg_reload_conf", reload)])[0]);
    }
}

/// All instances share their settings and `pg_hba.conf`, so the writer's `pg_reload_conf()` is the readers', too.
#[pg_guard]
unsafe extern "C-unwind" fn reload(call: FunctionCallInfo) -> Datum {
    broker_client::direct(Directive::Reload);
    let stock = STOCK_RELOAD.get().copied().flatten().expect("it was replaced");
    // SAFETY: PostgreSQL's own function, with its own arguments.
    unsafe { pg_guard_ffi_boundary(|| stock(call)) }
}

fn argument<T: FromDatum>(call: FunctionCallInfo, index: usize) -> T {
    // SAFETY: PostgreSQL's call of a function whose declaration has an argument of this type there.
    unsafe { binding::pg_getarg(call, index) }.expect("the function is strict")
}

fn refuse(message: String, hint: &str) -> ! {
    errors::raise(PgSqlErrorCode::ERRCODE_INVALID_PARAMETER_VALUE, message, hint)
}

fn require_superuser() {
    require_shared_memory();
    // SAFETY: in a transaction.
    if !unsafe { pg_sys::superuser() } && !super::protected_roles::is_master_user() {
        let code = PgSqlErrorCode::ERRCODE_INSUFFICIENT_PRIVILEGE;
        errors::raise(code, "only a superuser may inject faults".to_owned(), "");
    }
}

/// `borealis_topology() → json`.
#[unsafe(no_mangle)]
#[pg_guard]
pub extern "C-unwind" fn borealis_topology(_call: FunctionCallInfo) -> Datum {
    require_shared_memory();
    datum(broker_client::topology())
}

/// `borealis_wait_for_lsn(lsn, timeout_ms) → boolean`: whether the next snapshot has all commits up to there.
#[unsafe(no_mangle)]
#[pg_guard]
pub extern "C-unwind" fn borealis_wait_for_lsn(call: FunctionCallInfo) -> Datum {
    require_shared_memory();
    let wanted = log_position::without_page_header(argument::<i64>(call, 0).cast_unsigned());
    let Ok(limit) = u64::try_from(argument::<i32>(call, 1)).map(Duration::from_millis) else {
        refuse(
            "the timeout is negative".to_owned(),
            "A timeout of 0 checks once without waiting.",
        );
    };
    datum(log_position::wait_for(wanted, limit))
}

/// `aurora_inject_crash(what)`: SIGKILL for this PostgreSQL, or for its instance process, which takes it along.
#[unsafe(no_mangle)]
#[pg_guard]
pub extern "C-unwind" fn borealis_crash(call: FunctionCallInfo) -> Datum {
    require_superuser();
    // SAFETY: a plain variable of this process.
    let postmaster = unsafe { pg_sys::PostmasterPid };
    let victim = match argument::<String>(call, 0).to_lowercase().as_str() {
        "instance" => postmaster,
        "dispatcher" | "node" => settings::instance_pid().unwrap_or(postmaster),
        other => refuse(
            format!("there is no {other:?} to crash"),
            "Valid values are 'instance', 'dispatcher' and 'node'.",
        ),
    };
    binding::log!("borealis: process {victim} is killed, as aurora_inject_crash asks");
    if victim != postmaster && server_user::library::is_isolated() {
        // No reply comes from a process that has killed itself.
        let _ = server_user::requests::Request::Crash.send();
        crate::server::parent_death::await_kill();
    } else if let Some(Err(error)) = Pid::from_raw(victim).map(|victim| kill_process(victim, Signal::KILL)) {
        errors::warn(format!("could not kill process {victim}: {error}"));
    }
    // SAFETY: the server ends, so nothing is left to clean up.
    unsafe { libc::_exit(1) }
}

/// `aurora_inject_replica_failure(percent, seconds, reader)`; an empty name means all readers.
#[unsafe(no_mangle)]
#[pg_guard]
pub extern "C-unwind" fn borealis_stall(call: FunctionCallInfo) -> Datum {
    const SESSION: &str = "SELECT pg_catalog.max(session)
        FROM pg_catalog.json_to_recordset(pg_catalog.borealis_topology() OPERATOR(pg_catalog.->) 'participants')
            AS (name pg_catalog.text, alias pg_catalog.text, session bigint, replayed bigint)
        WHERE $1 OPERATOR(pg_catalog.=) ANY (ARRAY[name, alias]) AND replayed OPERATOR(pg_catalog.<>) 0";
    require_superuser();
    // SAFETY: a static text; it raises an error on a reader.
    unsafe { pg_sys::PreventCommandDuringRecovery(c"aurora_inject_replica_failure()".as_ptr()) };
    let [Ok(percent @ ..=100), Ok(seconds)] = [0, 1].map(|index| u32::try_from(argument::<i32>(call, index))) else {
        refuse(
            "the percentage must be between 0 and 100, and the seconds must not be negative".to_owned(),
            "",
        );
    };
    let session = match argument::<String>(call, 2).as_str() {
        "" => 0,
        reader => match Spi::column::<i64>(SESSION, &[reader])
            .expect("the query is valid")
            .pop()
        {
            Some(session) => session as u32,
            None => refuse(
                format!("no reader {reader:?} follows this writer"),
                "aurora_replica_status() lists them.",
            ),
        },
    };
    broker_client::direct(Directive::Stall {
        session,
        percent,
        seconds,
    });
    Datum::null()
}

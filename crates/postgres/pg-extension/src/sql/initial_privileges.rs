//! Our view, our later functions and their initial privileges, made and recorded in each database of a volume that an earlier build made.
//!
//! A background worker has one database for life, so each of them does its own and starts the one for the next, by object id. What
//! they do is in `initial_privileges.sql`, which new volumes begin with. Databases that allow no connections have their turn, too:
//! they can be templates. Whatever breaks off is begun anew by the next start.
//!
//! Source: bgworker.c, postinit.c (`InitPostgres`) of PostgreSQL 15.

use std::ffi::c_int;
use std::time::Duration;

use crate::binding::bgworkers::{self, Worker};
use crate::binding::pg_sys::{self, Datum, GucContext, GucSource, Oid};
use crate::binding::{Spi, pg_guard};
use crate::configuration::settings;
use crate::replica::promotion;
use crate::server::errors;
use crate::server::shared_catalogs::{INVALID_DATABASE, databases, labels};
use crate::storage::warm_start;

const VIEW: &str = include_str!("cache_view.sql");
const FUNCTIONS: &str = include_str!("cluster_functions.sql");
const RECORD: &str = include_str!("initial_privileges.sql");
/// `template0` has nothing beside PostgreSQL's own: what compares that with what it should be begins there.
const IS_PRISTINE: &str = "SELECT pg_catalog.current_database() = 'template0'";
const NOTE: &str = include_str!("initial_privileges_recorded.sql");
/// The key of the note in `pg_shseclabel`: a number, which grows with what there is to record, and `pg_init_privs`.
const NOTED: (u32, u32) = (5, 3394);
/// How often a place for the next worker is looked for, a second apart: parallel queries may have them all.
const ATTEMPTS_MAX: u32 = 60;
/// After a promotion the old writer's clients all wait for their backends: they have the processor first.
const CLIENTS_FIRST: Duration = Duration::from_millis(100);

unsafe extern "C-unwind" {
    /// How backends take SIGTERM (tcopprot.h).
    fn die(signal: c_int);
}

/// Starts the first worker with the server; in the postmaster.
pub fn install() {
    // A server without an instance process has no volume that anybody would dump.
    if settings::instance_pid().is_some() {
        worker(0).register();
    }
}

/// The worker for a database; 0 for the one that looks whether there is anything to do.
fn worker(database: u32) -> Worker {
    Worker::new(
        "borealis initial privileges",
        "borealis_record_initial_privileges",
        database.into(),
    )
    .with_database()
}

/// What a worker does; `database` is its argument.
#[pg_guard]
#[unsafe(no_mangle)]
pub extern "C-unwind" fn borealis_record_initial_privileges(database: Datum) {
    let database = database.value() as u32;
    if database == 0 && promotion::began_as_reader() {
        std::thread::sleep(CLIENTS_FIRST);
    }
    // SAFETY: PostgreSQL calls this in a new worker, whose signals are blocked until it says how it takes them. The superuser is the
    // one that `initdb` made, whatever it is called now.
    unsafe {
        pg_sys::pqsignal(libc::SIGTERM, Some(die));
        pg_sys::BackgroundWorkerUnblockSignals();
        pg_sys::BackgroundWorkerInitializeConnectionByOid(
            Oid::from_u32(database),
            pg_sys::InvalidOid,
            pg_sys::BGWORKER_BYPASS_ALLOWCONN,
        );
    }
    let next = if database == 0 {
        // Of the places that users count, what the server starts with takes one only.
        warm_start::start();
        bgworkers::transaction(first_database)
    } else {
        leave_settings_of_users();
        bgworkers::transaction(|| record(database))
    };
    if let Some(next) = next {
        start(next);
    }
}

/// The database to begin with, unless everything is done.
fn first_database() -> Option<u32> {
    let mut is_noted = false;
    labels(|row| {
        is_noted |= (row.object.to_u32(), row.class.to_u32()) == NOTED;
    });
    let mut first = None;
    if !is_noted {
        databases(|row| {
            let database = row.oid.to_u32();
            first = Some(first.map_or(database, |first: u32| first.min(database)));
        });
    }
    first
}

/// What a user has set for a database must neither forbid what we do nor decide which functions it calls, and what we define is nothing
/// to the event triggers of users.
fn leave_settings_of_users() {
    for (name, value) in [
        (c"role", c"none"),
        (c"search_path", c"pg_catalog, pg_temp"),
        (c"default_transaction_read_only", c"off"),
        (c"session_replication_role", c"replica"),
        (c"allow_system_table_mods", c"on"),
    ] {
        // SAFETY: PostgreSQL's own settings, which a superuser's session may change, between two transactions.
        unsafe {
            pg_sys::SetConfigOption(
                name.as_ptr(),
                value.as_ptr(),
                GucContext::PGC_SUSET,
                GucSource::PGC_S_SESSION,
            );
        }
    }
}

/// Does this process's database, and gives the next one; after the last one it is noted that all are done.
fn record(database: u32) -> Option<u32> {
    let next = format!(
        "SELECT min(oid) FROM pg_catalog.pg_database WHERE oid > {database} AND datconnlimit <> {INVALID_DATABASE}"
    );
    let recorded = Spi::get_one::<bool>(IS_PRISTINE)
        .and_then(|is_pristine| {
            if is_pristine == Some(true) {
                Ok(())
            } else {
                Spi::run(VIEW)
            }
        })
        .and_then(|()| Spi::run(FUNCTIONS))
        .and_then(|()| Spi::run(RECORD))
        .and_then(|()| Spi::get_one::<Oid>(&next));
    let done = recorded.and_then(|next| {
        if next.is_none() {
            Spi::run(NOTE).map(|()| next)
        } else {
            Ok(next)
        }
    });
    match done {
        Ok(next) => next.map(|next| next.to_u32()),
        Err(error) => {
            errors::warn(format!(
                "the initial privileges of database {database} are not recorded: {error}"
            ));
            None
        }
    }
}

fn start(database: u32) {
    for _ in 0..ATTEMPTS_MAX {
        if worker(database).start().is_some() || !bgworkers::wait_latch(Duration::from_secs(1)) {
            return;
        }
    }
    errors::warn("no background worker is free to record initial privileges; the next start tries again".to_owned());
}

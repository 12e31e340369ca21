//! Keeps the jobs of pg_cron on their own cluster's writer.
//!
//! By its own default, pg_cron connects to the port at which a job was scheduled. After a failover that is a reader's, and in a clone it
//! is the original's. A background worker needs no port.
//!
//! Source: pg_cron.c (`_PG_init`, `PgCronLauncherMain`) of pg_cron 1.4 and 1.6.

use std::ffi::{CStr, CString, c_int};
use std::sync::atomic::{AtomicBool, Ordering};

use crate::binding::pg_sys::{self, GucContext, GucSource, XactEvent};
use crate::server::c_string::text;
use crate::server::library_names::name_of;

const JOBS_MAX: &CStr = c"cron.max_running_jobs";
/// pg_cron's own default of that setting with background workers.
const USUAL_JOBS_MAX: c_int = 5;
/// The launchers of pg_cron and of subscriptions, and the library's two permanent workers.
const OTHER_WORKERS_COUNT: c_int = 4;

unsafe extern "C" {
    #[link_name = "MyBgworkerEntry"]
    static mut OWN_WORKER: *const pg_sys::BackgroundWorker;
}

/// The setting is 0, as in a clone. pg_cron would treat that as 1.
static ARE_OFF: AtomicBool = AtomicBool::new(false);

/// Runs in the postmaster, also in that of a trial start, before pg_cron is loaded.
pub fn set_defaults() {
    let is_pg_cron = |entry: &str| name_of(entry.trim().trim_matches('"')) == "pg_cron";
    if !setting(c"shared_preload_libraries").split(',').any(is_pg_cron) {
        return;
    }
    ARE_OFF.store(setting(JOBS_MAX) == "0", Ordering::Relaxed);
    // A job beyond this limit waits for its turn, but one that finds no free worker fails.
    // SAFETY: a plain setting, on the only thread.
    let jobs_max = (unsafe { pg_sys::max_worker_processes } - OTHER_WORKERS_COUNT).clamp(1, USUAL_JOBS_MAX);
    let jobs_max = CString::new(jobs_max.to_string()).expect("it has only digits");
    for (name, value) in [(c"cron.use_background_workers", c"on"), (JOBS_MAX, jobs_max.as_c_str())] {
        let (context, source) = (GucContext::PGC_POSTMASTER, GucSource::PGC_S_DYNAMIC_DEFAULT);
        // SAFETY: PostgreSQL copies the value, and keeps it until pg_cron defines the setting.
        unsafe { pg_sys::SetConfigOption(name.as_ptr(), value.as_ptr(), context, source) };
    }
}

fn setting(name: &CStr) -> String {
    // SAFETY: the name is a string, and may be unknown.
    text(unsafe { pg_sys::GetConfigOption(name.as_ptr(), true, false) }).to_owned()
}

/// Ends pg_cron's launcher in its first transaction if jobs are off. The postmaster does not restart a worker that exits with 0.
pub fn on_transaction_event(event: XactEvent::Type) {
    if event != XactEvent::XACT_EVENT_PRE_COMMIT || !ARE_OFF.load(Ordering::Relaxed) {
        return;
    }
    // SAFETY: the variable is null, or describes this process. A process may exit before a commit, which then aborts.
    unsafe {
        let worker = OWN_WORKER;
        if !worker.is_null() && text((*worker).bgw_function_name.as_ptr()) == "PgCronLauncherMain" {
            pg_sys::proc_exit(0);
        }
    }
}

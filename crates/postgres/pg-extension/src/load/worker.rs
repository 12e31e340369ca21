//! The background worker that answers requests for a sample.
//!
//! Invariant: it connects to no database. It therefore holds no snapshot or connection slot, reads no page, and does not appear in
//! `pg_stat_activity`.

use std::ffi::c_int;
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::time::Duration;

use load_sample::Sample;

use crate::binding::bgworkers::Worker;
use crate::binding::pg_sys::{self, Datum, GucContext, GucSource};
use crate::binding::{self, pg_guard};
use crate::configuration::settings;
use crate::load::sessions::Backends;
use crate::load::statistics::Statistics;
use crate::memory::shared_memory;
use crate::server::errors;
use crate::storage::warm_start::{SignalHandlerForShutdownRequest, is_told_to_end};

/// With a lower `max_worker_processes`, PostgreSQL and the library's other workers need all slots.
const WORKER_SLOTS_MIN: c_int = 4;
const RESTART_PAUSE: Duration = Duration::from_secs(10);

/// Registers the worker. Runs in the postmaster.
pub fn install() {
    remove_socket();
    // SAFETY: a plain variable that is fixed when the server starts.
    if settings::insights() && WORKER_SLOTS_MIN <= unsafe { pg_sys::max_worker_processes } {
        Worker::new("borealis load sampler", "borealis_sample_load", Datum::null())
            .also_in_recovery()
            .restarted_after(RESTART_PAUSE)
            .register();
    }
}

/// The worker's entry point.
#[pg_guard]
#[unsafe(no_mangle)]
pub extern "C-unwind" fn borealis_sample_load(_argument: Datum) {
    // SAFETY: a new worker's signals are blocked. With this setting, fetched statistics are freed with their snapshot.
    unsafe {
        let (name, value) = (c"stats_fetch_consistency".as_ptr(), c"cache".as_ptr());
        pg_sys::SetConfigOption(name, value, GucContext::PGC_SUSET, GucSource::PGC_S_OVERRIDE);
        pg_sys::pqsignal(libc::SIGTERM, Some(SignalHandlerForShutdownRequest));
        pg_sys::BackgroundWorkerUnblockSignals();
    }
    remove_socket();
    let served = serve();
    remove_socket();
    if let Err(error) = served {
        binding::error!("borealis: cannot sample the load: {error}");
    }
}

fn serve() -> io::Result<()> {
    let listener = UnixListener::bind(socket())?;
    listener.set_nonblocking(true)?;
    let (mut statistics, mut calls) = (Statistics::default(), 0);
    while !is_told_to_end() {
        let stream = match listener.accept() {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                wait(&listener);
                continue;
            }
            accepted => accepted?.0,
        };
        // SAFETY: the previous result was dropped with the previous iteration.
        let backends = unsafe { Backends::read() };
        let (sessions, queries) = (backends.active_sessions(), shared_memory::queries().drain());
        let mut counters = statistics.read(backends.databases())?;
        backends.count(&mut counters);
        calls += queries.iter().map(|(_, counts)| counts.calls).sum::<u64>();
        counters.queries = calls;
        if let Err(error) = Sample::new(sessions, queries, counters).send(stream) {
            binding::debug1!("borealis: a load sample was not delivered: {error}");
        }
    }
    Ok(())
}

fn wait(listener: &UnixListener) {
    let events = pg_sys::WL_LATCH_SET | pg_sys::WL_SOCKET_READABLE | pg_sys::WL_EXIT_ON_PM_DEATH;
    // SAFETY: the latch is this process's, and the socket is open.
    unsafe {
        pg_sys::WaitLatchOrSocket(
            pg_sys::MyLatch,
            events as c_int,
            listener.as_raw_fd(),
            -1,
            pg_sys::PG_WAIT_EXTENSION,
        );
        pg_sys::ResetLatch(pg_sys::MyLatch);
    }
}

fn socket() -> PathBuf {
    Path::new(settings::broker_socket()).with_file_name(load_sample::SOCKET)
}

/// The instance process takes the socket as the sign that the worker runs.
fn remove_socket() {
    if let Err(error) = std::fs::remove_file(socket())
        && error.kind() != ErrorKind::NotFound
    {
        errors::warn(format!("cannot remove the load sampler's socket: {error}"));
    }
}

//! Background workers that run a function of this library.

use std::ffi::{c_char, c_int};
use std::time::Duration;

use super::pg_sys::{self, BackgroundWorkerHandle, BgWorkerStartTime, Datum};

/// A worker that is not registered yet.
pub struct Worker(pg_sys::BackgroundWorker);

/// A worker that the postmaster was asked to start.
pub struct Started(*mut BackgroundWorkerHandle);

impl Worker {
    /// By default it starts after recovery, has no database, and is not restarted.
    pub fn new(name: &str, function: &str, argument: Datum) -> Worker {
        Worker(pg_sys::BackgroundWorker {
            bgw_name: padded(name),
            bgw_type: padded(name),
            bgw_library_name: padded("borealis"),
            bgw_function_name: padded(function),
            bgw_main_arg: argument,
            bgw_flags: pg_sys::BGWORKER_SHMEM_ACCESS as c_int,
            bgw_start_time: BgWorkerStartTime::BgWorkerStart_RecoveryFinished,
            bgw_restart_time: pg_sys::BGW_NEVER_RESTART,
            ..Default::default()
        })
    }

    pub fn with_database(mut self) -> Worker {
        self.0.bgw_flags |= pg_sys::BGWORKER_BACKEND_DATABASE_CONNECTION as c_int;
        self
    }

    pub fn also_in_recovery(mut self) -> Worker {
        self.0.bgw_start_time = BgWorkerStartTime::BgWorkerStart_ConsistentState;
        self
    }

    pub fn restarted_after(mut self, pause: Duration) -> Worker {
        self.0.bgw_restart_time = pause.as_secs() as c_int;
        self
    }

    /// The postmaster signals this process when the worker starts and ends. 0 is no process.
    pub fn notifying(mut self, pid: i32) -> Worker {
        self.0.bgw_notify_pid = pid;
        self
    }

    /// Runs in the postmaster, while it loads the library.
    pub fn register(mut self) {
        // SAFETY: PostgreSQL checks and copies the description.
        unsafe { pg_sys::RegisterBackgroundWorker(&raw mut self.0) };
    }

    /// `None` if no worker slot is free.
    pub fn start(mut self) -> Option<Started> {
        let mut handle = std::ptr::null_mut();
        // SAFETY: PostgreSQL checks and copies the description.
        unsafe { pg_sys::RegisterDynamicBackgroundWorker(&raw mut self.0, &raw mut handle) }.then_some(Started(handle))
    }

    /// Starts the worker, and waits until it or the postmaster has ended. Does nothing if no worker slot is free.
    pub fn run(self) {
        // SAFETY: the handle is new, and this process is notified.
        unsafe {
            if let Some(Started(handle)) = self.notifying(pg_sys::MyProcPid).start() {
                pg_sys::WaitForBackgroundWorkerShutdown(handle);
            }
        }
    }
}

/// Runs `body` in a transaction with a snapshot. The worker must be connected, and outside of a transaction.
pub fn transaction<R>(body: impl FnOnce() -> R) -> R {
    // SAFETY: PostgreSQL checks the state of the transaction. An error ends the worker, which aborts it.
    unsafe {
        pg_sys::SetCurrentStatementStartTimestamp();
        pg_sys::StartTransactionCommand();
        pg_sys::PushActiveSnapshot(pg_sys::GetTransactionSnapshot());
        let result = body();
        pg_sys::PopActiveSnapshot();
        pg_sys::CommitTransactionCommand();
        result
    }
}

/// Sleeps until the process's latch is set, at most for `limit`. Returns whether the postmaster still runs.
pub fn wait_latch(limit: Duration) -> bool {
    let events = (pg_sys::WL_LATCH_SET | pg_sys::WL_TIMEOUT | pg_sys::WL_POSTMASTER_DEATH) as c_int;
    // SAFETY: the latch is this process's.
    unsafe {
        let occurred = pg_sys::WaitLatch(
            pg_sys::MyLatch,
            events,
            limit.as_millis() as i64,
            pg_sys::PG_WAIT_EXTENSION,
        );
        pg_sys::ResetLatch(pg_sys::MyLatch);
        pg_sys::check_for_interrupts();
        occurred & pg_sys::WL_POSTMASTER_DEATH as c_int == 0
    }
}

fn padded<const BYTES: usize>(text: &str) -> [c_char; BYTES] {
    assert!(text.len() < BYTES);
    std::array::from_fn(|index| text.as_bytes().get(index).map_or(0, |byte| *byte as c_char))
}

//! The writer's background worker that logs the consumers' progress, and invalidates the slots that exceed a limit.

use std::collections::BTreeMap;
use std::ffi::c_int;
use std::time::Duration;
use std::{fs, io};

use pg_slots::config::MAPPING_BYTES_MAX;
use pg_slots::{Change, Invalidation, LOGICAL_FOLDER, Mapping, Progress};
use units::Lsn;

use super::slot_table::{self, Entry};
use super::{settings, slot_log};
use crate::binding::bgworkers::{Worker, wait_latch};
use crate::binding::pg_guard;
use crate::binding::pg_sys::{self, Datum};
use crate::server::{errors, log_position};
use crate::storage::warm_start::{SignalHandlerForShutdownRequest, is_told_to_end};

const INTERVAL: Duration = Duration::from_secs(1);
/// The interval while a consumer is being terminated. It must not reconnect first.
const TERMINATION_INTERVAL: Duration = Duration::from_millis(10);
/// What a mapping takes in the volume's catalog, beside its rows.
const MAPPING_OVERHEAD_BYTES: u64 = 256;

unsafe extern "C-unwind" {
    fn SignalHandlerForConfigReload(signal: c_int);
}

/// The last record for each slot, with its restart position, which tells it from an earlier slot of that name.
type Logged = BTreeMap<(String, Lsn), Progress>;

/// Registers the worker. Runs in the postmaster.
pub fn install() {
    Worker::new("borealis slot monitor", "borealis_monitor_slots", Datum::null())
        .restarted_after(INTERVAL)
        .register();
}

/// The worker's entry point.
#[pg_guard]
#[unsafe(no_mangle)]
pub extern "C-unwind" fn borealis_monitor_slots(_argument: Datum) {
    // SAFETY: a new worker's signals are blocked.
    unsafe {
        pg_sys::pqsignal(libc::SIGTERM, Some(SignalHandlerForShutdownRequest));
        pg_sys::pqsignal(libc::SIGHUP, Some(SignalHandlerForConfigReload));
        pg_sys::BackgroundWorkerUnblockSignals();
    }
    let (mut logged, mut interval) = (Logged::new(), Duration::ZERO);
    while wait_latch(interval) && !is_told_to_end() {
        reload_if_asked();
        interval = if enforce_limits() {
            INTERVAL
        } else {
            TERMINATION_INTERVAL
        };
        logged = log_progress(&logged);
    }
    // PostgreSQL would delay its shutdown until each consumer has confirmed everything, which some never do.
    slot_table::for_each(|slot| {
        if slot.state().is_logical() {
            terminate_user(slot);
        }
    });
    log_progress(&Logged::new());
    // SAFETY: this process holds no lock. With this code it is restarted, unless the server is stopping.
    unsafe { pg_sys::proc_exit(1) }
}

fn log_progress(before: &Logged) -> Logged {
    let mut logged = Logged::new();
    slot_table::for_each(|slot| {
        let state = slot.state();
        let Some(restart) = state.restart_lsn().filter(|_| state.is_logical()) else {
            return;
        };
        let name = state.name().into_owned();
        let key = (name.clone(), restart);
        let last = before.get(&key);
        // Otherwise each record would be confirmed, and cause the next one.
        // SAFETY: needs shared memory only.
        let covers_all = |lsn: &Lsn| unsafe { pg_sys::GetLastImportantRecPtr() } < lsn.raw();
        let progress = Progress {
            confirmed: last
                .map(|last| last.confirmed)
                .filter(covers_all)
                .unwrap_or(state.confirmed_lsn()),
            is_active: slot.user().is_some() && !is_told_to_end(),
            retained_bytes_max: settings::retained_bytes_max(),
        };
        if last != Some(&progress) {
            slot_log::append(&Change::Progressed { name, progress });
        }
        logged.insert(key, progress);
    });
    logged
}

/// Returns whether all slots are within their limits now.
fn enforce_limits() -> bool {
    let excess = last_excess_mapping().unwrap_or_else(|error| {
        errors::warn(format!("cannot measure the mappings of rewritten catalogs: {error}"));
        None
    });
    let (mut is_done, mut has_invalidated) = (true, false);
    slot_table::for_each(|slot| {
        let state = slot.state();
        let reason = match state.restart_lsn().filter(|_| state.is_logical()) {
            Some(lsn) if lsn.advanced_by(settings::retained_bytes_max()) < log_position::durable() => {
                Invalidation::WalLimit
            }
            Some(lsn) if Some(lsn) <= excess => Invalidation::MappingLimit,
            _ => return,
        };
        let name = state.name().into_owned();
        let message = format!(
            "replication slot \"{name}\" is invalidated, because {}",
            reason.reason()
        );
        let is_invalid = slot.try_invalidate(|| slot_log::append(&Change::Invalidated { name, reason }));
        if !is_invalid {
            terminate_user(slot);
        }
        // A temporary slot ends with its process.
        if is_invalid || !state.is_persistent() {
            errors::warn(message);
        } else {
            is_done = false;
        }
        has_invalidated |= is_invalid;
    });
    if has_invalidated {
        // SAFETY: this process holds no lock.
        unsafe {
            pg_sys::ReplicationSlotsComputeRequiredXmin(false);
            pg_sys::ReplicationSlotsComputeRequiredLSN();
        }
    }
    is_done
}

/// The latest rewrite whose mappings, together with all later ones, exceed the limit.
fn last_excess_mapping() -> io::Result<Option<Lsn>> {
    let mut sizes = BTreeMap::<Lsn, u64>::new();
    for entry in fs::read_dir(format!("{LOGICAL_FOLDER}/mappings"))? {
        let entry = entry?;
        // A checkpoint may have deleted the file since.
        if let (Some(start), Ok(file)) = (entry.file_name().to_str().and_then(Mapping::start_of), entry.metadata()) {
            *sizes.entry(start).or_default() += file.len() + MAPPING_OVERHEAD_BYTES;
        }
    }
    let mut total_bytes = 0;
    Ok(sizes.into_iter().rev().find_map(|(start, bytes)| {
        total_bytes += bytes;
        (MAPPING_BYTES_MAX < total_bytes).then_some(start)
    }))
}

fn terminate_user(slot: &Entry) {
    if let Some(pid) = slot.user() {
        // SAFETY: a signal, which fails only if the process has exited already.
        unsafe { libc::kill(pid, libc::SIGTERM) };
    }
}

fn reload_if_asked() {
    // SAFETY: the flag is this process's.
    unsafe {
        if (&raw const pg_sys::ConfigReloadPending).read_volatile() != 0 {
            (&raw mut pg_sys::ConfigReloadPending).write_volatile(0);
            pg_sys::ProcessConfigFile(pg_sys::GucContext::PGC_SIGHUP);
        }
    }
}

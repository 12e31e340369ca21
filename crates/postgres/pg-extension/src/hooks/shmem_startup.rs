//! `shmem_startup_hook`: the postmaster has created its shared memory.

use wire_format::broker::READER_FILE;

use crate::binding::{pg_guard, pg_guard_ffi_boundary, pg_sys};
use crate::configuration::settings;
use crate::memory::{cache_memory, resizing, shared_memory};
use crate::replica::promotion;
use crate::replication::takeover;
use crate::server::{log_position, wait_events};

static mut PREVIOUS: pg_sys::shmem_startup_hook_type = None;

/// Installs the hook. Runs in the postmaster.
pub fn install() {
    // SAFETY: hooks are plain variables, and the postmaster has one thread.
    unsafe {
        PREVIOUS = pg_sys::shmem_startup_hook;
        pg_sys::shmem_startup_hook = Some(dispatch);
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn dispatch() {
    // SAFETY: `PREVIOUS` was set in `install`.
    unsafe {
        if let Some(previous) = PREVIOUS {
            pg_guard_ffi_boundary(|| previous());
        }
    }
    wait_events::register();
    shared_memory::create();
    cache_memory::create(std::fs::read_to_string(READER_FILE).ok().as_deref());
    resizing::start();
    if promotion::is_reader() {
        log_position::note_replayed(settings::start_lsn());
        takeover::prepare();
    }
}

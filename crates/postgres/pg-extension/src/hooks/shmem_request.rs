//! `shmem_request_hook`: the postmaster has loaded all libraries, and sizes its shared memory.

use crate::binding::{pg_guard, pg_guard_ffi_boundary, pg_sys};
use crate::memory::shared_memory;
use crate::session::early_release::tracking;
use crate::session::pooling;
use crate::sql::resource_managers;

static mut PREVIOUS: pg_sys::shmem_request_hook_type = None;

/// Installs the hook. Runs in the postmaster.
pub fn install() {
    // SAFETY: hooks are plain variables, and the postmaster has one thread.
    unsafe {
        PREVIOUS = pg_sys::shmem_request_hook;
        pg_sys::shmem_request_hook = Some(dispatch);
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
    resource_managers::refuse_custom();
    pooling::warn_of_unknown_libraries();
    pooling::loaded_libraries().for_each(|name| tracking::note_library(&name));
    shared_memory::request();
}

//! How many backends are left for the endpoint, beside those whose clients it has not attached: by an instance's own port, or with TLS
//! before 1.3.

use std::ffi::c_int;
use std::sync::atomic::Ordering;

use pgrx::{pg_guard, pg_sys};

use crate::memory::shared_memory;
use crate::server::process;
use crate::session::pause::{self, State};

/// This backend is one of those, until it ends. A walsender has a place of another kind.
pub fn count_in() {
    // SAFETY: a plain variable; the function lives as long as the library.
    unsafe {
        if !process::is_walsender() {
            shared_memory::direct_clients().fetch_add(1, Ordering::Relaxed);
            pg_sys::before_shmem_exit(Some(count_out), pg_sys::Datum::null());
            pause::publish(State::Unkept);
            // A login at the instance's own port must not begin a transaction that a pause would abort.
            pause::wait_while_held(|| {
                pg_sys::check_for_interrupts!();
            });
        }
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn count_out(_code: c_int, _argument: pg_sys::Datum) {
    shared_memory::direct_clients().fetch_sub(1, Ordering::Relaxed);
    pause::note_activity();
}

/// Those that any role may have.
pub fn room() -> u32 {
    // SAFETY: set before the first fork.
    let all = unsafe { pg_sys::MaxConnections }.cast_unsigned();
    all.saturating_sub(reserve() + shared_memory::direct_clients().load(Ordering::Relaxed))
}

/// `superuser_reserved_connections`.
pub fn reserve() -> u32 {
    // SAFETY: as above.
    unsafe { pg_sys::ReservedBackends }.cast_unsigned()
}

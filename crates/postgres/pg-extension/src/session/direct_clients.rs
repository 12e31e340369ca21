//! How many backends are left for the endpoint, beside those whose clients it has not attached: by an instance's own port, or with TLS
//! before 1.3.

use std::ffi::c_int;
use std::sync::atomic::Ordering;

use crate::binding::{pg_guard, pg_sys};
use crate::memory::shared_memory;
use crate::server::process;
use crate::session::pause::{self, State};
use crate::version::access;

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
                pg_sys::check_for_interrupts();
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
    all.saturating_sub(access::reserved_connections() + shared_memory::direct_clients().load(Ordering::Relaxed))
}

/// Whether the role may use `reserved_connections`.
///
/// # Safety
/// A transaction must have begun.
pub unsafe fn may_use_reserved(role: pg_sys::Oid) -> bool {
    // SAFETY: see above.
    access::role_with_reserved_connections().is_some_and(|group| unsafe {
        let may = pg_sys::has_privs_of_role(role, group);
        // This evicts the role's memberships from PostgreSQL's cache. They lack `pg_database_owner` until a database is selected.
        pg_sys::has_privs_of_role(group, role);
        may
    })
}

//! A new backend can read the shared catalogs, and is about to authenticate its client.
//!
//! PostgreSQL has no hook here. However, it reads the clock to start `authentication_timeout`, and that is its first call of
//! `gettimeofday` after the login's transaction has begun.
//!
//! Source: postinit.c (`InitPostgres`, `PerformAuthentication`), timeout.c (`enable_timeout_after`) of PostgreSQL 15.

use std::ffi::c_int;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::binding::{pg_guard, pg_sys};
use crate::server::self_check;
use crate::session::{authentication, builtin_hba, handover};
use crate::version;

/// Installs the patch. Runs in the postmaster.
pub fn install() {
    self_check::replace_import("gettimeofday", libc::gettimeofday as _, read_clock as _);
}

/// Every statement passes through here, so only the rare branch has the guard against errors.
unsafe extern "C-unwind" fn read_clock(time: *mut libc::timeval, zone: *mut libc::timezone) -> c_int {
    // SAFETY: plain variables of this process, and PostgreSQL's arguments. The signal handlers that read the clock hold interrupts.
    unsafe {
        if pg_sys::ClientAuthInProgress && pg_sys::InterruptHoldoffCount == 0 && version::login::can_read_roles() {
            dispatch_once();
        }
        libc::gettimeofday(time, zone)
    }
}

/// Chooses the authentication method of this process's first client, unless that has been done.
///
/// # Safety
/// The process must have a client, and the login's transaction must have begun.
#[pg_guard]
pub unsafe extern "C-unwind" fn dispatch_once() {
    static IS_DONE: AtomicBool = AtomicBool::new(false);
    if !IS_DONE.swap(true, Ordering::Relaxed) && !builtin_hba::is_shipper() && !handover::is_returning() {
        // SAFETY: see above.
        unsafe { authentication::begin(pg_sys::MyProcPort) };
    }
}

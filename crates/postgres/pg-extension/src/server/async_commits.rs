//! The setting that permits asynchronous commits, and how far such commits are visible.
//!
//! Other commits are durable before they are visible, unless they release their locks early. [`visible_end`] covers both kinds.

use std::ffi::{c_int, c_void};
use std::sync::OnceLock;
use std::sync::atomic::Ordering;

use async_commit::shared::{Shared, VARIABLE};
use pg_settings::async_commit::{DESCRIPTION, WINDOW, WINDOW_MS_MAX};
use units::Lsn;

use crate::binding::pg_sys::{self, Datum, FunctionCallInfo, PGFunction};
use crate::binding::{pg_guard, pg_guard_ffi_boundary};
use crate::memory::shared_memory;
use crate::server::memory_access::map_named;
use crate::server::{builtin_functions, log_position};

static mut WINDOW_MS: c_int = 0;
static SHARED: OnceLock<&Shared> = OnceLock::new();
static STOCK_CURRENT_LSN: OnceLock<PGFunction> = OnceLock::new();

/// Defines the setting, which only the settings files can change.
pub fn define() {
    // SAFETY: called while libraries are preloaded; the texts, the variable and the hook are static.
    unsafe {
        pg_sys::DefineCustomIntVariable(
            WINDOW.as_ptr(),
            DESCRIPTION.as_ptr(),
            std::ptr::null(),
            &raw mut WINDOW_MS,
            0,
            0,
            WINDOW_MS_MAX,
            pg_sys::GucContext::PGC_SIGHUP,
            pg_sys::GUC_UNIT_MS as c_int,
            None,
            Some(publish_window),
            None,
        );
    }
}

/// Maps the shared file, if an instance process has started this server. Runs in the postmaster.
pub fn install() {
    // SAFETY: the file's length is sealed, and any bytes are valid.
    let Some(shared) = (unsafe { map_named(VARIABLE) }) else {
        return;
    };
    SHARED.get_or_init(|| shared);
    // SAFETY: a plain variable of this process.
    publish_window(unsafe { WINDOW_MS }, std::ptr::null_mut());
    STOCK_CURRENT_LSN.get_or_init(|| builtin_functions::replace([(c"pg_current_wal_lsn", current_lsn)])[0]);
}

/// The postmaster's value applies to all backends at once, even to those that are amid a long procedure.
extern "C-unwind" fn publish_window(window_ms: c_int, _extra: *mut c_void) {
    // SAFETY: a plain variable of this process.
    if let Some(shared) = shared().filter(|_| !unsafe { pg_sys::IsUnderPostmaster }) {
        shared
            .window_ms
            .store(window_ms.cast_unsigned().into(), Ordering::SeqCst);
    }
}

/// The shared file, if there is one.
pub fn shared() -> Option<&'static Shared> {
    SHARED.get().copied()
}

/// An LSN that covers every commit that became visible without its quorum. It is zero if the server has had none.
#[inline]
pub fn visible_end() -> Lsn {
    asynchronous_end().max(Lsn::from_raw(shared_memory::early_commits().latest()))
}

/// The same for the asynchronous commits alone, which clients may have learned of.
#[inline]
pub fn asynchronous_end() -> Lsn {
    shared().map_or(Lsn::ZERO, |shared| shared.visible_end(log_position::inserted))
}

/// Flushes the WAL of those commits, so that the instance process gets it.
pub fn flush() {
    log_position::flush(asynchronous_end());
}

/// Applications pass this LSN to `borealis_wait_for_lsn` to read their own writes, so it has to cover their commits.
#[pg_guard]
unsafe extern "C-unwind" fn current_lsn(call: FunctionCallInfo) -> Datum {
    flush();
    let stock = STOCK_CURRENT_LSN.get().copied().flatten().expect("it was replaced");
    // SAFETY: the stock function, with the call that it was meant for.
    unsafe { pg_guard_ffi_boundary(|| stock(call)) }
}

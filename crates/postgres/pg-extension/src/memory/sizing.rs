//! The server's side of `page_cache::sizing`: which sizes are requested, and what it reports.

use std::ffi::c_int;
use std::sync::OnceLock;
use std::sync::atomic::Ordering;

use page_cache::sizing::{Request, Shared, Sizes, VARIABLE};

use crate::binding::pg_sys;
use crate::configuration::settings;
use crate::server::memory_access::map_named;

static SHARED: OnceLock<&Shared> = OnceLock::new();

/// Maps the file, if an instance process has started this server. Runs in the postmaster.
pub fn install() {
    // SAFETY: the file's length is sealed, and any bytes are valid.
    let Some(shared) = (unsafe { map_named(VARIABLE) }) else {
        return;
    };
    SHARED.get_or_init(|| shared);
}

/// The file, if there is one.
pub fn shared() -> Option<&'static Shared> {
    SHARED.get().copied()
}

/// The latest request.
pub fn request() -> Request {
    shared().map_or(Request::UNLIMITED, Shared::request)
}

/// The sizes with which the server has started.
pub fn max() -> Sizes {
    Sizes {
        // SAFETY: a plain variable that is fixed when the server starts.
        buffer_pages: unsafe { pg_sys::NBuffers }.cast_unsigned(),
        cache_pages: settings::cache_layout().pages() as u32,
    }
}

/// The limits that follow from the latest request.
pub fn limits() -> Sizes {
    request().limits(max())
}

/// Counts this process as a client's backend until it ends.
pub fn count_backend() {
    if let Some(shared) = shared() {
        // SAFETY: the function lives as long as the library.
        unsafe { pg_sys::on_proc_exit(Some(uncount_backend), pg_sys::Datum::null()) };
        shared.backends.fetch_add(1, Ordering::Relaxed);
    }
}

unsafe extern "C-unwind" fn uncount_backend(_code: c_int, _argument: pg_sys::Datum) {
    if let Some(shared) = shared() {
        shared.backends.fetch_sub(1, Ordering::Relaxed);
    }
}

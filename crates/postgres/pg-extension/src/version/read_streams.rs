//! Keeps scans from pinning all usable buffers while most of `shared_buffers` is withdrawn.
//!
//! A scan of PostgreSQL 18 pins up to `effective_io_concurrency + 1` reads ahead, within its backend's share of *all* buffers.

#[cfg(since_18)]
use crate::binding::pg_sys;

/// Shortens the reads of this process's next scans, so that they fit its share of the usable buffers.
#[cfg(since_18)]
pub fn fit(usable_buffers: impl FnOnce() -> u32) {
    let usable = usable_buffers().cast_signed();
    // SAFETY: plain variables of this process. PostgreSQL derives the limit from the two settings, and each scan copies it.
    unsafe {
        let configured = pg_sys::io_combine_limit_guc.min(pg_sys::io_max_combine_limit);
        pg_sys::io_combine_limit = match usable < pg_sys::NBuffers {
            true => (usable / pg_sys::MaxBackends / (pg_sys::effective_io_concurrency + 1)).clamp(1, configured),
            false => configured,
        };
    }
}

/// A query's scan pins at most one read ahead.
#[cfg(not(since_18))]
pub fn fit(_usable_buffers: impl FnOnce() -> u32) {}

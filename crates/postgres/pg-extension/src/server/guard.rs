//! The guard around the library's code where PostgreSQL calls it.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use pgrx::pg_sys::panic::pgrx_extern_c_guard;

/// Turns a panic of `body` into an error of PostgreSQL, as `pg_guard` does. Unlike that, it executes no instruction without a panic.
///
/// # Safety
/// The error jumps over the frames between this call and PostgreSQL, so they must have no destructors.
#[inline(always)]
pub unsafe fn guarded<R>(body: impl FnOnce() -> R) -> R {
    // SAFETY: see above.
    catch_unwind(AssertUnwindSafe(body)).unwrap_or_else(|panic| unsafe { report(panic) })
}

#[cold]
#[inline(never)]
unsafe fn report(panic: Box<dyn Any + Send>) -> ! {
    // SAFETY: as in `guarded`. The closure takes the only value of this frame.
    unsafe { pgrx_extern_c_guard(|| resume_unwind(panic)) }
}

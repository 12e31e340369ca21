//! `PG_TRY` and `PG_RE_THROW`, for code that must clean up after an error without changing it.
//!
//! pgrx's guard rebuilds an error without its position, its context and the names of the table and constraint.

use pgrx::pg_sys;

unsafe extern "C-unwind" {
    fn pg_re_throw() -> !;
}

/// An error that is still on PostgreSQL's stack of errors.
#[must_use]
pub struct PendingError(());

/// Runs `body`, and returns even if it raises an error.
///
/// # Safety
/// `body` must not panic or hold a value with a destructor. After an error, the caller must not call PostgreSQL before it rethrows.
pub unsafe fn catch(body: impl Fn()) -> Result<(), PendingError> {
    let body = &body;
    // SAFETY: these are the steps of `PG_TRY` (elog.h). The jump buffer is unregistered before its frame is reused.
    unsafe {
        let (handler, contexts) = (pg_sys::PG_exception_stack, pg_sys::error_context_stack);
        let jumped = cee_scape::call_with_sigsetjmp(false, move |buffer| {
            pg_sys::PG_exception_stack = std::ptr::from_ref(buffer).cast_mut().cast();
            body();
            0
        });
        pg_sys::PG_exception_stack = handler;
        pg_sys::error_context_stack = contexts;
        if jumped == 0 { Ok(()) } else { Err(PendingError(())) }
    }
}

impl PendingError {
    /// # Safety
    /// The frames between this call and PostgreSQL must have no destructors.
    pub unsafe fn rethrow(self) -> ! {
        // SAFETY: this value proves that an error is pending.
        unsafe { pg_re_throw() }
    }
}

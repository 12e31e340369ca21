//! `PG_TRY` and `PG_RE_THROW`, for code that must clean up after an error without changing it.
//!
//! The binding's guard rebuilds an error without its position, its context and the names of the table and constraint.

use crate::binding;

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
    // SAFETY: see above.
    unsafe { binding::pg_try(&body) }.ok_or(PendingError(()))
}

impl PendingError {
    /// # Safety
    /// The frames between this call and PostgreSQL must have no destructors.
    pub unsafe fn rethrow(self) -> ! {
        // SAFETY: this value proves that an error is pending.
        unsafe { pg_re_throw() }
    }
}

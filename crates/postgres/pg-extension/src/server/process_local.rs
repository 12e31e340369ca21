//! Variables of the process that every statement uses.
//!
//! In a shared object, each access to a `thread_local!` calls the dynamic loader. These are plain statics with the same methods.

use std::cell::RefCell;
use std::ops::Deref;

/// A value that only PostgreSQL's thread uses. It is never dropped.
pub struct ProcessLocal<T>(pub T);

// SAFETY: PostgreSQL calls the library on one thread only. The library's own thread (`huge_pages`) uses no such variable.
unsafe impl<T> Sync for ProcessLocal<T> {}

impl<T> Deref for ProcessLocal<T> {
    type Target = T;

    #[inline(always)]
    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> ProcessLocal<RefCell<T>> {
    #[inline(always)]
    pub fn with_borrow<R>(&self, body: impl FnOnce(&T) -> R) -> R {
        body(&self.0.borrow())
    }

    #[inline(always)]
    pub fn with_borrow_mut<R>(&self, body: impl FnOnce(&mut T) -> R) -> R {
        body(&mut self.0.borrow_mut())
    }
}

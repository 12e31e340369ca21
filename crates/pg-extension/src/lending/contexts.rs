//! What PostgreSQL keeps to itself, found by the names of its memory contexts.

use std::ffi::{CStr, c_char};

use pgrx::pg_sys::{self, MemoryContext, MemoryContextData};

/// Those right below `parent`. Valid until one is made or deleted.
pub(super) fn children(parent: MemoryContext) -> impl Iterator<Item = &'static MemoryContextData> {
    // SAFETY: this process's own tree of contexts.
    unsafe { std::iter::successors((*parent).firstchild.as_ref(), |child| child.nextchild.as_ref()) }
}

/// Those that live as long as the process.
pub(super) fn lasting() -> impl Iterator<Item = &'static MemoryContextData> {
    // SAFETY: set when the process begins.
    children(unsafe { pg_sys::TopMemoryContext })
}

/// Whether a context's name, or its further one, is this.
pub(super) fn is(name: *const c_char, wanted: &CStr) -> bool {
    // SAFETY: both of a context's names are null or texts.
    !name.is_null() && unsafe { libc::strcmp(name, wanted.as_ptr()) } == 0
}

//! Rust values that belong to a memory context.

use std::ffi::c_void;

use super::pg_guard;
use super::pg_sys::{self, MemoryContext, MemoryContextCallback};

/// Moves a value to the heap. It is dropped when the context is reset or deleted, which also happens after an error.
///
/// # Safety
/// The context must exist.
pub unsafe fn give_to_context<T>(context: MemoryContext, value: T) -> *mut T {
    // SAFETY: the callback's record lives in the context, which runs it once before it frees its memory.
    unsafe {
        let callback: *mut MemoryContextCallback =
            pg_sys::MemoryContextAllocZero(context, size_of::<MemoryContextCallback>()).cast();
        let value = Box::into_raw(Box::new(value));
        (*callback).func = Some(release::<T>);
        (*callback).arg = value.cast();
        pg_sys::MemoryContextRegisterResetCallback(context, callback);
        value
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn release<T>(value: *mut c_void) {
    // SAFETY: this is the box of `give_to_context`.
    drop(unsafe { Box::from_raw(value.cast::<T>()) });
}

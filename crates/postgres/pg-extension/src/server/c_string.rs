//! PostgreSQL's strings as Rust's.

use std::ffi::{CStr, c_char};

/// A text of a parse tree.
pub fn text<'a>(pointer: *const c_char) -> &'a str {
    if pointer.is_null() {
        return "";
    }
    // SAFETY: texts in parse trees end with zero and live as long as the statement.
    unsafe { CStr::from_ptr(pointer) }.to_str().unwrap_or_default()
}

/// Up to `bytes_max` bytes of a text in any encoding. The rest is not read.
///
/// # Safety
/// `pointer` must be null, or a C string that outlives the result.
pub unsafe fn prefix<'a>(pointer: *const c_char, bytes_max: usize) -> &'a [u8] {
    if pointer.is_null() {
        return &[];
    }
    // SAFETY: see above.
    unsafe { std::slice::from_raw_parts(pointer.cast(), libc::strnlen(pointer, bytes_max)) }
}

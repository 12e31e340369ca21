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

//! PostgreSQL's lists as Rust's.

use pgrx::pg_sys::List;

/// The elements of a list of pointers.
///
/// # Safety
/// `list` must be such a list, or null, which is the empty one.
pub unsafe fn pointers<T>(list: *mut List) -> Vec<*mut T> {
    // SAFETY: a list has as many elements as it says.
    unsafe {
        let count = list.as_ref().map_or(0, |list| list.length as usize);
        (0..count)
            .map(|at| (*(*list).elements.add(at)).ptr_value.cast())
            .collect()
    }
}

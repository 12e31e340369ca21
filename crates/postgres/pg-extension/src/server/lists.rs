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

/// A list of these pointers in the current memory context.
pub fn from_pointers<T>(elements: impl IntoIterator<Item = *mut T>) -> *mut List {
    // SAFETY: the list is null or was returned by `lappend`, which does not read its elements.
    let append = |list, element: *mut T| unsafe { pgrx::pg_sys::lappend(list, element.cast()) };
    elements.into_iter().fold(std::ptr::null_mut(), append)
}

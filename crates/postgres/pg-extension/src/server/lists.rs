//! PostgreSQL's lists as Rust's.

use crate::binding;
use crate::binding::pg_sys::{List, ListCell, NodeTag};

/// The elements of a list, without a copy.
///
/// # Safety
/// `list` must be a list that does not change while the result is used, or null, which is the empty one.
pub unsafe fn cells<'a>(list: *mut List) -> &'a [ListCell] {
    // SAFETY: a list has as many elements as it says.
    unsafe {
        list.as_ref().map_or(&[], |list| {
            std::slice::from_raw_parts(list.elements, list.length as usize)
        })
    }
}

/// The elements of a list of pointers.
///
/// # Safety
/// `list` must be such a list, or null, which is the empty one.
pub unsafe fn pointers<T>(list: *mut List) -> Vec<*mut T> {
    // SAFETY: see above.
    unsafe {
        assert!(list.as_ref().is_none_or(|list| list.type_ == NodeTag::T_List));
        cells(list).iter().map(|cell| cell.ptr_value.cast()).collect()
    }
}

/// Where a list of pointers has an element that must exist.
///
/// # Safety
/// As for [`pointers`].
pub unsafe fn place<T>(list: *mut List, index: usize) -> *mut *mut T {
    // SAFETY: the index is checked.
    unsafe {
        assert!(index < cells(list).len());
        (*list).elements.add(index).cast()
    }
}

/// A list of these pointers in the current memory context.
pub fn from_pointers<T>(elements: impl IntoIterator<Item = *mut T>) -> *mut List {
    // SAFETY: the list is null or was returned by `lappend`, which does not read its elements.
    let append = |list, element: *mut T| unsafe { binding::pg_sys::lappend(list, element.cast()) };
    elements.into_iter().fold(std::ptr::null_mut(), append)
}

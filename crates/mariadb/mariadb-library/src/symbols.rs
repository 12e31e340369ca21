//! What `mariadbd` exports to its plugins.

use std::ffi::CStr;

use crate::calls;

/// The address of a symbol. A server that lacks it is ended.
pub(crate) fn find<T>(name: &CStr) -> *mut T {
    // SAFETY: the name is a C string.
    let address = unsafe { libc::dlsym(libc::RTLD_DEFAULT, name.as_ptr()) };
    if address.is_null() {
        calls::end(format_args!("this MariaDB does not export {name:?}"));
    }
    address.cast()
}

/// The same for a function.
///
/// # Safety
/// `F` must be the type of a pointer to that function.
pub(crate) unsafe fn function<F: Copy>(name: &CStr) -> F {
    // SAFETY: see above.
    unsafe { std::mem::transmute_copy(&find::<()>(name)) }
}

//! What the server exports to its plugins.

use std::ffi::CStr;
use std::io;

use crate::calls;

/// The address of a symbol. A server that lacks it is ended.
pub fn find<T>(name: &CStr) -> *mut T {
    try_find(name).unwrap_or_else(|error| calls::end(error))
}

/// The address of a symbol that only an optional feature needs.
pub fn try_find<T>(name: &CStr) -> io::Result<*mut T> {
    // SAFETY: the name is a C string.
    let address = unsafe { libc::dlsym(libc::RTLD_DEFAULT, name.as_ptr()) };
    match address.is_null() {
        true => Err(io::Error::other(format!("this server does not export {name:?}"))),
        false => Ok(address.cast()),
    }
}

/// The same for a function.
///
/// # Safety
/// As for [`function`].
pub unsafe fn try_function<F: Copy>(name: &CStr) -> io::Result<F> {
    // SAFETY: see above.
    try_find::<()>(name).map(|address| unsafe { std::mem::transmute_copy(&address) })
}

/// Checks that the server has the symbols that an optional feature will look up later.
pub fn require(names: &[&CStr]) -> io::Result<()> {
    names.iter().try_for_each(|name| try_find::<()>(name).map(drop))
}

/// As [`find`], for a function.
///
/// # Safety
/// `F` must be the type of a pointer to that function.
pub unsafe fn function<F: Copy>(name: &CStr) -> F {
    // SAFETY: see above.
    unsafe { std::mem::transmute_copy(&find::<()>(name)) }
}

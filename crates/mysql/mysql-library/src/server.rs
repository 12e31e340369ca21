//! The session of the calling thread, through the functions that MySQL offers to plugins.

use std::ffi::{CStr, c_char, c_int, c_uint, c_void};
use std::ptr::null_mut;
use std::sync::LazyLock;

use innodb_library::logins::Sessions;
use innodb_library::symbols::function;

/// `ER_NOT_SUPPORTED_YET`.
const UNSUPPORTED: c_uint = 1235;

struct Functions {
    current_session: unsafe extern "C" fn() -> *mut c_void,
    security_context: unsafe extern "C" fn(*mut c_void, *mut *mut c_void) -> bool,
    option: unsafe extern "C" fn(*mut c_void, *const c_char, *mut libc::iovec) -> bool,
    raise: unsafe extern "C" fn(c_uint, *const c_char, c_int, ...),
}

// SAFETY: the names of the symbols encode their arguments. An option that is a text is a pointer and a length.
static FUNCTIONS: LazyLock<Functions> = LazyLock::new(|| unsafe {
    Functions {
        current_session: function(c"_Z19thd_get_current_thdv"),
        security_context: function(c"_Z24thd_get_security_contextP3THDPP16Security_context"),
        option: function(c"_Z27security_context_get_optionP16Security_contextPKcPv"),
        raise: function(c"_Z15my_printf_errorjPKciz"),
    }
});

/// Looks up the server's symbols, so that a build that lacks one is refused at its start.
pub(crate) fn install() {
    LazyLock::force(&FUNCTIONS);
}

fn session() -> Option<*mut c_void> {
    // SAFETY: it only reads a variable of the thread.
    Some(unsafe { (FUNCTIONS.current_session)() }).filter(|session| !session.is_null())
}

pub(crate) fn has_session() -> bool {
    session().is_some()
}

/// Sets the error of this thread's statement. The caller must also make it fail.
pub(crate) fn refuse(what: &CStr) {
    if has_session() {
        // SAFETY: the format takes one string.
        unsafe { (FUNCTIONS.raise)(UNSUPPORTED, c"Borealis does not support %s".as_ptr(), 0, what.as_ptr()) }
    }
}

/// A text of this thread's security context, unless it is empty.
fn text(name: &CStr) -> Option<Vec<u8>> {
    let (mut context, mut text) = (
        null_mut(),
        libc::iovec {
            iov_base: null_mut(),
            iov_len: 0,
        },
    );
    // SAFETY: the session is this thread's own, and keeps the text.
    unsafe {
        let has_failed = (FUNCTIONS.security_context)(session()?, &raw mut context)
            || (FUNCTIONS.option)(context, name.as_ptr(), &raw mut text);
        (!has_failed && text.iov_len != 0)
            .then(|| std::slice::from_raw_parts(text.iov_base.cast(), text.iov_len).to_vec())
    }
}

pub(crate) struct MySql;

impl Sessions for MySql {
    fn user() -> Option<Vec<u8>> {
        text(c"priv_user").or_else(|| text(c"priv_host"))?;
        Some(text(c"user").unwrap_or_default())
    }
}

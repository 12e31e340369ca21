//! Makes the InnoDB settings that durability and the page format depend on read-only, even for accounts with SUPER.
//!
//! Source: include/mysql/plugin.h of MariaDB 10.11.

use std::ffi::{CStr, c_char, c_int, c_uint};

use crate::calls;
use crate::symbols::find;

/// Without their prefix `innodb_`.
const PROTECTED: [&CStr; 4] = [
    c"flush_log_at_trx_commit",
    c"log_file_buffering",
    c"checksum_algorithm",
    c"encrypt_tables",
];
/// `PLUGIN_VAR_READONLY`.
const READ_ONLY: c_int = 0x200;

/// The beginning of `st_maria_plugin`.
#[repr(C)]
struct Plugin {
    _kind: c_int,
    _info: usize,
    name: *const c_char,
    _author_and_description: [usize; 2],
    _license: c_int,
    _init_and_deinit: [usize; 2],
    _version: c_uint,
    _status_variables: usize,
    variables: *const *mut Variable,
}

/// The beginning of `MYSQL_PLUGIN_VAR_HEADER`.
#[repr(C)]
struct Variable {
    flags: c_int,
    name: *const c_char,
}

/// Must run before MariaDB's `main`, which copies the flags.
pub(crate) fn install() {
    // SAFETY: the built-in plugins and their variables are static, writable data in lists that end with null, and the process has one
    // thread. A variable that still waits for its C++ initializer has no name.
    unsafe {
        let is = |name: *const c_char, wanted: &CStr| !name.is_null() && CStr::from_ptr(name) == wanted;
        let plugins = entries::<Plugin>(find(c"mysql_optional_plugins"));
        let innodb = plugins.into_iter().find(|plugin| is((**plugin).name, c"InnoDB"));
        let variables = innodb.map(|innodb| entries((*innodb).variables)).unwrap_or_default();
        for name in PROTECTED {
            match variables.iter().find(|variable| is((***variable).name, name)) {
                Some(variable) => (**variable).flags |= READ_ONLY,
                None => calls::end(format_args!("this MariaDB has no InnoDB setting {name:?}")),
            }
        }
    }
}

/// # Safety
/// `list` must be an array that ends with a null pointer.
unsafe fn entries<T>(list: *const *mut T) -> Vec<*mut T> {
    // SAFETY: nothing after the null pointer is read.
    let entries = (0..).map(|index| unsafe { *list.add(index) });
    entries.take_while(|entry| !entry.is_null()).collect()
}

//! Makes the InnoDB settings that durability and the page format depend on read-only, even for accounts with SUPER.
//!
//! Source: include/mysql/plugin.h of MariaDB 10.11.

use std::ffi::{CStr, c_int};

use crate::plugins::{Variable, built_in, entries, is_named};
use crate::{calls, series};

/// Without their prefix `innodb_`.
const PROTECTED: [&CStr; 4] = [
    c"flush_log_at_trx_commit",
    c"log_file_buffering",
    c"checksum_algorithm",
    c"encrypt_tables",
];
/// These are read-only or unknown in MariaDB 10.11. With write-through, InnoDB omits the syncs that wait for the quorum.
const PROTECTED_IN_11_8: &[&CStr] = &[
    c"doublewrite",
    c"log_file_write_through",
    c"data_file_write_through",
    c"data_file_buffering",
];
/// `PLUGIN_VAR_READONLY`.
const READ_ONLY: c_int = 0x200;

/// Must run before MariaDB's `main`, which copies the flags.
pub(crate) fn install() {
    for name in PROTECTED.iter().chain(series::choose(&[][..], PROTECTED_IN_11_8)) {
        // SAFETY: the variable is static, writable data, and the process has one thread.
        unsafe { (*innodb_variable(name)).flags |= READ_ONLY };
    }
}

/// The declaration of a variable, which is named without its prefix. A server that lacks it is ended.
pub(crate) fn innodb_variable(name: &CStr) -> *mut Variable {
    // SAFETY: the built-in plugins and their variables are static data in lists that end with null. A variable that still waits for its
    // C++ initializer has no name.
    let found = unsafe {
        let variables = built_in(c"InnoDB").map(|innodb| entries((**innodb).variables));
        variables
            .into_iter()
            .flatten()
            .find(|variable| is_named((**variable).name, name))
    };
    found.unwrap_or_else(|| calls::end(format_args!("this MariaDB has no InnoDB setting {name:?}")))
}

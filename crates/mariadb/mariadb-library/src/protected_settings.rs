//! Makes the InnoDB settings that durability and the page format depend on read-only, even for accounts with SUPER.
//!
//! Source: include/mysql/plugin.h of MariaDB 10.11.

use std::ffi::{CStr, c_int};

use crate::calls;
use crate::plugins::{built_in, entries, is_named};

/// Without their prefix `innodb_`.
const PROTECTED: [&CStr; 4] = [
    c"flush_log_at_trx_commit",
    c"log_file_buffering",
    c"checksum_algorithm",
    c"encrypt_tables",
];
/// `PLUGIN_VAR_READONLY`.
const READ_ONLY: c_int = 0x200;

/// Must run before MariaDB's `main`, which copies the flags.
pub(crate) fn install() {
    // SAFETY: the built-in plugins and their variables are static, writable data in lists that end with null, and the process has one
    // thread. A variable that still waits for its C++ initializer has no name.
    unsafe {
        let innodb = built_in(c"InnoDB");
        let variables = innodb.map(|innodb| entries((**innodb).variables)).unwrap_or_default();
        for name in PROTECTED {
            match variables.iter().find(|variable| is_named((***variable).name, name)) {
                Some(variable) => (**variable).flags |= READ_ONLY,
                None => calls::end(format_args!("this MariaDB has no InnoDB setting {name:?}")),
            }
        }
    }
}

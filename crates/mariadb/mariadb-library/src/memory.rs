//! Reads the state of the buffer pool from InnoDB's status variables.
//!
//! Source: include/mysql/plugin.h, ha_innodb.cc (`show_innodb_vars`) of MariaDB 10.11.

use std::ffi::{CStr, c_char, c_int, c_uint};
use std::io;
use std::ptr::null_mut;

use innodb_messages::memory::Report;

use crate::plugins::{Show, StatusVariable, built_in, is_named};
use crate::symbols;

/// `SHOW_ARRAY` and `SHOW_FUNC`.
const ARRAY: c_int = 7;
const FUNCTION: c_int = 8;

/// MariaDB must be open.
pub(crate) fn report() -> io::Result<Report> {
    let unknown = || io::Error::other("this MariaDB has other status variables");
    // SAFETY: InnoDB is running. Its one status variable is a function that uses only its second argument, which it points to a
    // static array that ends without a name. The three counts there are of the type `size_t`.
    unsafe {
        let innodb = built_in(c"InnoDB").ok_or_else(unknown)?;
        let mut all = *(**innodb).status_variables;
        if all.kind == FUNCTION {
            std::mem::transmute::<*const c_char, Show>(all.value)(null_mut(), &raw mut all, null_mut(), null_mut(), 0);
        }
        if all.kind != ARRAY {
            return Err(unknown());
        }
        let count = |name: &CStr| {
            let variables = (0..).map(|index| *all.value.cast::<StatusVariable>().add(index));
            let found = variables
                .take_while(|one| !one.name.is_null())
                .find(|one| is_named(one.name, name));
            found
                .map(|one| one.value.cast::<usize>().read_volatile() as u32)
                .ok_or_else(unknown)
        };
        Ok(Report {
            total_pages: count(c"buffer_pool_pages_total")?,
            data_pages: count(c"buffer_pool_pages_data")?,
            free_pages: count(c"buffer_pool_pages_free")?,
            // This is a difference of counters, which may be negative while a local session begins or ends.
            sessions: symbols::function::<extern "C" fn() -> c_uint>(c"_ZN9THD_count20connection_thd_countEv")()
                .cast_signed()
                .max(0)
                .cast_unsigned(),
            ..Report::default()
        })
    }
}

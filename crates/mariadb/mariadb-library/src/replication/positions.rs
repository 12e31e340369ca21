//! Spares a reader the records from which a replica continues after a restart. A reader is renewed instead.
//!
//! The server still has its positions in memory, where `MASTER_GTID_WAIT` and `SHOW SLAVE STATUS` read them.
//!
//! Source: rpl_mi.cc (`flush_master_info`), rpl_gtid.cc (`record_gtid`, `gtid_delete_pending`) of MariaDB 10.11.

use std::ffi::{c_int, c_void};
use std::io;
use std::ptr::null_mut;
use std::sync::LazyLock;

use crate::patches::replace_function;
use crate::symbols::function;

type Pointer = *mut c_void;

/// The beginning of an applied GTID in the server's memory.
#[repr(C)]
struct Applied {
    next: *mut Applied,
}

// SAFETY: it is the server's `free`.
static FREE: LazyLock<unsafe extern "C" fn(*mut Applied)> = LazyLock::new(|| unsafe { function(c"my_free") });

/// Must run before MariaDB's `main`.
pub(super) fn install() -> io::Result<()> {
    // SAFETY: the process has one thread, and the names of the symbols encode their arguments.
    unsafe {
        LazyLock::force(&FREE);
        replace_function(c"_Z17flush_master_infoP11Master_infobb", skip_master_info as _)?;
        replace_function(
            c"_ZN15rpl_slave_state11record_gtidEP3THDPK8rpl_gtidybbPPv",
            skip_gtid as _,
        )?;
        replace_function(
            c"_ZN15rpl_slave_state19gtid_delete_pendingEP3THDPPNS_12list_elementE",
            free_gtids as _,
        )
    }
}

/// The server would rewrite `master.info` after each event.
extern "C" fn skip_master_info(_source: Pointer, _flushes_relay_log: bool, _locks: bool) -> c_int {
    0
}

/// The server would insert a row into `mysql.gtid_slave_pos` for each transaction, and return the engine of that table.
unsafe extern "C" fn skip_gtid(
    _state: Pointer,
    _session: Pointer,
    _gtid: Pointer,
    _number: u64,
    _is_in_transaction: bool,
    _is_in_statement: bool,
    engine: *mut Pointer,
) -> c_int {
    // SAFETY: the argument is MariaDB's.
    unsafe { engine.write(null_mut()) };
    0
}

/// The server would delete the rows of these GTIDs, which later ones have superseded.
unsafe extern "C" fn free_gtids(_state: Pointer, _session: Pointer, list: *mut *mut Applied) {
    // SAFETY: the caller has taken the list out of the server's state, and takes back only what is left of it.
    unsafe {
        while !(*list).is_null() {
            FREE(list.replace((**list).next));
        }
    }
}

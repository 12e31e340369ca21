//! The SQL functions for logical slots admit members of `rds_replication`. A creation or a drop is durable when it returns.

use std::ffi::CStr;
use std::sync::OnceLock;

use super::{gate, privileges, stored_wal};
use crate::binding::pg_sys::{self, Datum, FunctionCallInfo, PGFunction};
use crate::binding::{guarded, pg_guard_ffi_boundary};
use crate::server::builtin_functions::{self, Function};

const REPLACEMENTS: [(&CStr, Function); 10] = [
    (c"pg_create_logical_replication_slot", call::<0>),
    (c"pg_copy_logical_replication_slot_a", call::<1>),
    (c"pg_copy_logical_replication_slot_b", call::<2>),
    (c"pg_copy_logical_replication_slot_c", call::<3>),
    (c"pg_drop_replication_slot", call::<4>),
    (c"pg_logical_slot_get_changes", call::<5>),
    (c"pg_logical_slot_get_binary_changes", call::<6>),
    (c"pg_logical_slot_peek_changes", call::<7>),
    (c"pg_logical_slot_peek_binary_changes", call::<8>),
    (c"pg_replication_slot_advance", call::<9>),
];
/// The functions before this one create or drop a slot.
const FIRST_DECODING: usize = 5;

static STOCK: OnceLock<[PGFunction; REPLACEMENTS.len()]> = OnceLock::new();

/// Runs in the postmaster.
pub fn install() {
    STOCK.get_or_init(|| builtin_functions::replace(REPLACEMENTS));
}

/// Ends a call, also after an error.
struct Cleanup;

impl Drop for Cleanup {
    fn drop(&mut self) {
        privileges::revoke();
        stored_wal::close();
    }
}

unsafe extern "C-unwind" fn call<const INDEX: usize>(arguments: FunctionCallInfo) -> Datum {
    // SAFETY: the stock function gets the call that was meant for it, in a transaction. This frame has nothing to drop.
    unsafe {
        guarded(|| {
            let stock = STOCK.get().and_then(|stock| stock[INDEX]).expect("it was replaced");
            let _cleanup = Cleanup;
            privileges::grant(pg_sys::GetUserId());
            let result = pg_guard_ffi_boundary(|| stock(arguments));
            if INDEX < FIRST_DECODING {
                gate::await_all();
            }
            result
        })
    }
}

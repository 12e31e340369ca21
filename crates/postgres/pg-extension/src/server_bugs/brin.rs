//! Keeps the values that are inserted while a BRIN index of the kind `minmax_multi` summarizes their range.
//!
//! PostgreSQL merges them into the stored form of the summary, and then overwrites that with the expanded form from before the merge.

use std::sync::OnceLock;

use crate::binding::pg_sys::{self, Datum, FunctionCallInfo};
use crate::server::builtin_functions::{self, Function};

static STOCK: OnceLock<Function> = OnceLock::new();

pub fn install() {
    let [stock] = builtin_functions::replace([(c"brin_minmax_multi_union", merge as Function)]);
    STOCK.get_or_init(|| stock.expect("a built-in function has an address"));
}

unsafe extern "C-unwind" fn merge(call: FunctionCallInfo) -> Datum {
    // SAFETY: `install` has run, and the second argument is the summary that takes the result. This frame has no destructor.
    unsafe {
        let result = STOCK.get().unwrap_unchecked()(call);
        let summary = (*call).args.as_slice(2)[1].value.cast_mut_ptr::<pg_sys::BrinValues>();
        (*summary).bv_mem_value = Datum::null();
        (*summary).bv_serialize = None;
        result
    }
}

//! `apg_enable_function_migration`, which is Aurora's switch for batching.

use std::ffi::{c_int, c_void};
use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering};

use pg_settings::batching::{DESCRIPTION, SWITCH};

use crate::binding::pg_sys;
use crate::query::settings::replan_if;

static IS_ENABLED: AtomicBool = AtomicBool::new(true);

pub fn is_enabled() -> bool {
    IS_ENABLED.load(Ordering::Relaxed)
}

/// Defines the setting, unless it is defined already. PostgreSQL must have initialized its own settings.
pub fn define() {
    static DEFINED: Once = Once::new();
    // SAFETY: the texts and the variable are static. A setting of this context may be defined at any time.
    DEFINED.call_once(|| unsafe {
        pg_sys::DefineCustomBoolVariable(
            SWITCH.as_ptr(),
            DESCRIPTION.as_ptr(),
            std::ptr::null(),
            IS_ENABLED.as_ptr(),
            true,
            pg_sys::GucContext::PGC_USERSET,
            pg_sys::GUC_EXPLAIN as c_int,
            None,
            Some(assign),
            None,
        );
    });
}

extern "C-unwind" fn assign(value: bool, _extra: *mut c_void) {
    replan_if(value != is_enabled());
}

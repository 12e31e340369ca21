//! Custom settings that only a session has named, such as `app.tenant`. Such a name stays known to its session, and to no other.
//!
//! PostgreSQL keeps a *placeholder* for it until the process ends, and has no function that only removes one.

use std::cell::Cell;
use std::ffi::CStr;

use crate::binding::pg_sys::{self, GucSource, config_generic};
use crate::server::process_local::ProcessLocal;
use crate::version::settings;

static KNOWN_COUNT: ProcessLocal<Cell<usize>> = ProcessLocal(Cell::new(0));

/// It stays, empty, after `SET LOCAL` and `RESET`.
pub(super) fn is_one(setting: &config_generic) -> bool {
    setting.flags & pg_sys::GUC_CUSTOM_PLACEHOLDER as i32 != 0
}

/// Whether it is one that no file and no login has given.
pub(super) fn is_of_session(setting: &config_generic) -> bool {
    is_one(setting) && setting.reset_source == GucSource::PGC_S_DEFAULT
}

/// Whether settings have come or gone since the last call. A function's own `SET` clause names one without any statement.
pub(super) fn have_changed() -> bool {
    let count = settings::count();
    KNOWN_COUNT.replace(count) != count
}

/// Removes those of the last session that the next one lacks. No transaction has set any.
pub(super) fn remove_but(is_wanted: impl Fn(&CStr) -> bool) {
    // SAFETY: a session's placeholder has no default, and no transaction has set one without a stack. Each setting has a name.
    unsafe {
        settings::remove_placeholders(|setting| {
            is_of_session(setting) && setting.stack.is_null() && !is_wanted(CStr::from_ptr(setting.name))
        });
    }
}

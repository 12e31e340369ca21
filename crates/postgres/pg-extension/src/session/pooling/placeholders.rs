//! Custom settings that only a session has named, such as `app.tenant`. Such a name stays known to its session, and to no other.
//!
//! PostgreSQL keeps a *placeholder* for it until the process ends, and has no function that only removes one. Its count of settings is
//! static, so it is found by the one instruction that reads it. In a server that was compiled otherwise, placeholders stay, empty.
//!
//! Source: guc.c (`add_placeholder_variable`, `MarkGUCPrefixReserved`, `GetNumConfigOptions`) of PostgreSQL 15.

use std::cell::Cell;
use std::ffi::{CStr, c_int};

use pgrx::pg_sys::{self, GucSource, config_generic};

use crate::server::process_local::ProcessLocal;
use crate::server::unguarded::GetNumConfigOptions;

/// `endbr64`, with which a function may begin.
const LANDING: [u8; 4] = [0xF3, 0x0F, 0x1E, 0xFA];

static KNOWN_COUNT: ProcessLocal<Cell<c_int>> = ProcessLocal(Cell::new(0));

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
    let count = GetNumConfigOptions();
    KNOWN_COUNT.replace(count) != count
}

/// Removes those of the last session that the next one lacks. No transaction has set any.
pub(super) fn remove_but(is_wanted: impl Fn(&CStr) -> bool) {
    let Some(count) = count() else { return };
    // SAFETY: PostgreSQL's list has so many entries, which stay in their order. Outside of it only a transaction that has set a
    // placeholder refers to that. It, its name and its value are each from `malloc`.
    unsafe {
        let (all, mut kept_count) = (pg_sys::get_guc_variables(), 0);
        for at in 0..*count as usize {
            let setting = &**all.add(at);
            if is_of_session(setting) && setting.stack.is_null() && !is_wanted(CStr::from_ptr(setting.name)) {
                let placeholder = (*all.add(at)).cast::<pg_sys::config_string>();
                libc::free((*(*placeholder).variable).cast());
                libc::free(setting.name.cast_mut().cast());
                libc::free(placeholder.cast());
            } else {
                *all.add(kept_count) = *all.add(at);
                kept_count += 1;
            }
        }
        *count = kept_count as c_int;
    }
}

/// `num_guc_variables`, if its function is `mov eax, [rip + distance]; ret`.
fn count() -> Option<*mut c_int> {
    // SAFETY: the server's code can be read, and more of it follows this function.
    unsafe {
        let start = GetNumConfigOptions as *const u8;
        let start = start.add(if *start.cast::<[u8; 4]>() == LANDING {
            LANDING.len()
        } else {
            0
        });
        let [0x8B, 0x05, distance @ .., 0xC3] = *start.cast::<[u8; 7]>() else {
            return None;
        };
        let address = start.wrapping_offset(6 + i32::from_le_bytes(distance) as isize);
        Some(address.cast_mut().cast())
    }
}

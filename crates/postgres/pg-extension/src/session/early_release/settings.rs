//! The settings of early lock release.

use std::ptr;
use std::sync::LazyLock;

use early_release::config::NO_WAIT_BUG;
use pg_settings::early_release::{PROVISIONAL, PROVISIONAL_DESCRIPTION, SWITCH, SWITCH_DESCRIPTION};
use pg_settings::parallel_query::INJECTED_BUGS_VARIABLE;

use crate::binding::pg_sys::{self, GucContext};
use crate::server::unguarded;

static mut IS_ENABLED: bool = true;
static mut IS_PROVISIONAL: bool = false;

/// Runs in the postmaster, also in that of a trial start.
pub fn define() {
    for (name, description, variable) in [
        (SWITCH, SWITCH_DESCRIPTION, &raw mut IS_ENABLED),
        (PROVISIONAL, PROVISIONAL_DESCRIPTION, &raw mut IS_PROVISIONAL),
    ] {
        // SAFETY: called while libraries are preloaded; the texts and the variables are static.
        unsafe {
            pg_sys::DefineCustomBoolVariable(
                name.as_ptr(),
                description.as_ptr(),
                ptr::null(),
                variable,
                *variable,
                GucContext::PGC_USERSET,
                0,
                None,
                None,
                None,
            );
        }
    }
}

/// Whether this session's commits may release their locks early.
pub(super) fn is_enabled() -> bool {
    // SAFETY: a plain variable of this process.
    unsafe { IS_ENABLED }
}

/// Whether the session has asked for provisional replies, and is in a transaction block that has written.
pub(super) fn replies_provisionally() -> bool {
    // SAFETY: a plain variable of this process.
    let has_asked = unsafe { IS_PROVISIONAL };
    has_asked && unguarded::IsTransactionBlock() && unguarded::GetTopFullTransactionIdIfAny().value != 0
}

/// Whether a test has removed the waits for other sessions' commits, to show that its checker notices.
pub(super) fn has_injected_bug() -> bool {
    static HAS_BUG: LazyLock<bool> =
        LazyLock::new(|| std::env::var_os(INJECTED_BUGS_VARIABLE).is_some_and(|bug| bug == NO_WAIT_BUG));
    *HAS_BUG
}

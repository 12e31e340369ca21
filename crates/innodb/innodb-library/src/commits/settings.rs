//! The system variables of early lock release.
//!
//! Source: include/mysql/plugin.h of MariaDB 10.11 and MySQL 8.4, which declare them alike.

use std::ffi::{c_char, c_int};
use std::ptr::null_mut;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, AtomicPtr, Ordering};

use early_release::config::NO_WAIT_BUG;
use innodb_messages::early_release::{INJECTED_BUGS_VARIABLE, PERMISSION, PROVISIONAL};

use crate::plugin_variables::{BasicVariable, Variable};
use crate::thd::Session;

/// `PLUGIN_VAR_BOOL` and `PLUGIN_VAR_OPCMDARG`.
const BOOLEAN: c_int = 0x1 | 0x2000;
/// `PLUGIN_VAR_THDLOCAL`.
const OF_SESSIONS: c_int = 0x100;

/// `DECLARE_MYSQL_THDVAR_BASIC`. The server fills in the offset and the function.
#[repr(C)]
struct SessionVariable {
    header: Variable,
    comment: *const c_char,
    check_and_update: [usize; 2],
    offset: c_int,
    default: bool,
    resolve: Option<unsafe extern "C" fn(Session, c_int) -> *const c_char>,
}

static IS_PERMITTED: AtomicBool = AtomicBool::new(PERMISSION.default);
static PROVISIONAL_VARIABLE: AtomicPtr<SessionVariable> = AtomicPtr::new(null_mut());

/// Returns the list of variables for the declaration of a plugin. Must run once, before the server registers its plugins.
pub fn declare() -> *const *mut Variable {
    let permission = Box::into_raw(Box::new(BasicVariable {
        header: Variable {
            flags: BOOLEAN,
            name: PERMISSION.name.as_ptr(),
        },
        comment: PERMISSION.description.as_ptr(),
        check_and_update: [0; 2],
        value: IS_PERMITTED.as_ptr(),
        default: PERMISSION.default,
    }));
    let provisional = Box::into_raw(Box::new(SessionVariable {
        header: Variable {
            flags: BOOLEAN | OF_SESSIONS,
            name: PROVISIONAL.name.as_ptr(),
        },
        comment: PROVISIONAL.description.as_ptr(),
        check_and_update: [0; 2],
        offset: -1,
        default: PROVISIONAL.default,
        resolve: None,
    }));
    PROVISIONAL_VARIABLE.store(provisional, Ordering::Release);
    vec![permission.cast(), provisional.cast(), null_mut()].leak().as_ptr()
}

/// Whether commits may release their locks early.
pub(super) fn is_permitted() -> bool {
    IS_PERMITTED.load(Ordering::Relaxed)
}

/// Whether the session has asked for provisional replies.
///
/// # Safety
/// The session must be this thread's.
pub(super) unsafe fn has_opted_in(session: Session) -> bool {
    // SAFETY: see above. The declaration is never freed, and the server has completed it before any session begins.
    unsafe {
        let variable = &*PROVISIONAL_VARIABLE.load(Ordering::Acquire);
        (variable.resolve).is_some_and(|resolve| *resolve(session, variable.offset) != 0)
    }
}

/// Whether a test has removed the waits for other sessions' commits, to show that its checker notices.
pub(super) fn has_injected_bug() -> bool {
    static HAS_BUG: LazyLock<bool> =
        LazyLock::new(|| std::env::var_os(INJECTED_BUGS_VARIABLE).is_some_and(|bug| bug == NO_WAIT_BUG));
    *HAS_BUG
}

//! Lets a role refuse or change the assignments of `SET`, after the server has checked them, and tells which settings were changed.
//!
//! Source: set_var.h of MariaDB 10.11.

use std::collections::BTreeMap;
use std::ffi::{CStr, c_char, c_int, c_void};
use std::io;
use std::sync::{Mutex, OnceLock};

use mariadb_messages::repeatability::is_safe_setting;

use super::server::refuse;
use crate::instance::locked;
use crate::patches::replace_method;
use crate::symbols::function;
use crate::system_variables::{Scope, text};
use crate::thd::Session;

/// `OPT_GLOBAL`.
const GLOBAL: c_int = 2;

/// The beginning of a `set_var`.
#[repr(C)]
pub(super) struct Assignment {
    methods: usize,
    /// The third word of a `sys_var` is its name.
    variable: *const [*const c_char; 3],
    expression: *const c_void,
    scope: c_int,
    /// The new value of a number, a switch or an enumeration, unless the assignment is of `DEFAULT`.
    pub(super) number: u64,
}

/// Takes a variable's name. The error ends the sentence "NAME cannot be changed".
type Rule = fn(&str, &mut Assignment) -> Result<(), &'static str>;
type Check = unsafe extern "C" fn(*mut Assignment, Session) -> c_int;

/// A setting that may affect DDL, and that any session has assigned.
#[derive(Clone)]
struct Assigned {
    /// Its value at the server's start, which the other servers have too.
    configured: Option<Vec<u8>>,
    is_global: bool,
}

static ASSIGNED: Mutex<BTreeMap<String, Assigned>> = Mutex::new(BTreeMap::new());
static HOOK: OnceLock<(Check, Rule)> = OnceLock::new();

impl Assignment {
    pub(super) fn is_global(&self) -> bool {
        self.scope == GLOBAL
    }

    pub(super) fn is_default(&self) -> bool {
        self.expression.is_null()
    }
}

/// Must run before MariaDB's `main`.
pub(super) fn install(rule: Rule) -> io::Result<()> {
    // SAFETY: the process has one thread, and the name of the symbol encodes the method's type.
    unsafe {
        let (stock, _) = HOOK.get_or_init(|| (function(c"_ZN7set_var5checkEP3THD"), rule));
        replace_method(c"_ZTV7set_var", *stock as _, check as _)
    }
}

/// The name of a setting that may affect DDL, and does not have its configured value in this scope.
///
/// # Safety
/// The session must be this thread's.
pub(super) unsafe fn changed(session: Session, scope: Scope) -> Option<String> {
    let assigned = locked(&ASSIGNED).clone();
    assigned
        .into_iter()
        .find_map(|(name, Assigned { configured, is_global })| {
            // SAFETY: the server has accepted a global assignment, so the variable has that scope.
            let differs = (is_global || matches!(scope, Scope::Session))
                && unsafe { text(&name, session.cast(), scope) } != configured;
            differs.then_some(name)
        })
}

unsafe extern "C" fn check(assignment: *mut Assignment, session: Session) -> c_int {
    let (stock, rule) = HOOK.get().expect("the hook is installed");
    // SAFETY: the arguments are MariaDB's, and the assignment belongs to this thread's statement.
    unsafe {
        let error = stock(assignment, session);
        let name = CStr::from_ptr((*(*assignment).variable)[2]).to_string_lossy();
        if error == 0
            && let Err(reason) = rule(&name, &mut *assignment)
        {
            refuse(&format!("{name} cannot be changed {reason}"));
            return -1;
        }
        if error == 0 && !is_safe_setting(&name) {
            let configured = text(&name, session.cast(), Scope::Session);
            let first = Assigned {
                configured,
                is_global: false,
            };
            locked(&ASSIGNED).entry(name.into_owned()).or_insert(first).is_global |= (*assignment).is_global();
        }
        error
    }
}

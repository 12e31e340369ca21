//! Lets a role refuse or change the assignments of `SET`, after the server has checked them.
//!
//! Source: set_var.h of MariaDB 10.11.

use std::ffi::{CStr, c_char, c_int, c_void};
use std::io;
use std::sync::OnceLock;

use innodb_library::replication::settings;

use super::server::refuse;
use crate::patches::replace_method;
use crate::symbols::function;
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
        if error == 0 {
            settings::note_assignment(&name, (*assignment).is_global());
        }
        error
    }
}

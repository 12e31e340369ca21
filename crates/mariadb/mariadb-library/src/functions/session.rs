//! The session that calls a function: its permission and its error.
//!
//! Source: sql_class.cc, sql_acl.cc (`check_role_is_granted`), errmsg-utf8.txt of MariaDB 10.11.

use std::ffi::{CStr, c_char, c_int, c_uint, c_void};
use std::sync::atomic::{AtomicBool, Ordering};

use innodb_library::functions;
use mariadb_messages::accounts::SUPER;
use service_messages::{Class, Failure};

use super::bindings::Bindings;
use crate::plugins::is_named;
use crate::symbols::{try_find, try_function};
use crate::system_variables::{self, built_in, value};
use crate::thd::raise;

/// The address of a `THD`.
pub(super) type Thd = *mut c_void;

pub(super) struct Server {
    current: unsafe extern "C" fn() -> Thd,
    lacks_privilege: unsafe extern "C" fn(Thd, u64, bool) -> bool,
    user: unsafe extern "C" fn(Thd, *mut usize) -> *const c_char,
    host: unsafe extern "C" fn(Thd, *mut usize) -> *const c_char,
    has_role: unsafe extern "C" fn(*const c_char, *const c_char, *const c_char) -> bool,
    is_replica: unsafe extern "C" fn(Thd) -> bool,
    is_galera_applier: unsafe extern "C" fn(Thd) -> c_char,
    has_binlog: &'static AtomicBool,
    kill_error: unsafe extern "C" fn(Thd) -> c_uint,
    error: unsafe extern "C" fn(Thd) -> c_int,
}

// SAFETY: the symbols have these types.
pub(super) static SERVER: Bindings<Server> = Bindings::new(|| unsafe {
    system_variables::require()?;
    Ok(Server {
        current: try_function(c"_current_thd")?,
        lacks_privilege: try_function(c"_Z19check_global_accessP3THD11privilege_tb")?,
        user: try_function(c"thd_priv_user")?,
        host: try_function(c"thd_priv_host")?,
        has_role: try_function(c"_Z21check_role_is_grantedPKcS0_S0_")?,
        is_replica: try_function(c"thd_is_slave")?,
        is_galera_applier: try_function(c"wsrep_thd_is_applying")?,
        has_binlog: AtomicBool::from_ptr(try_find(c"opt_bin_log")?),
        kill_error: try_function(c"_ZN3THD12killed_errnoEv")?,
        error: try_function(c"thd_current_status")?,
    })
});

/// This thread's session. It is not `Send`.
pub(super) struct Session(Thd);

impl Session {
    /// # Safety
    /// The thread must be running a statement for as long as the result lives.
    pub(super) unsafe fn current() -> Session {
        // SAFETY: the function reads a thread-local variable.
        Session(unsafe { (SERVER.current)() })
    }

    /// Checks that the session may call a service. Within a stored program, the definer's account counts.
    ///
    /// The role need not be the current one: MariaDB has only one of those, and gives none to a definer.
    pub(super) fn authorize(&self, role: &CStr) -> Result<(), Failure> {
        // SAFETY: the session is this thread's own, and its account's names are C strings.
        unsafe {
            if (SERVER.is_replica)(self.0) || (SERVER.is_galera_applier)(self.0) != 0 {
                return Err(
                    Failure::new(Class::Unsupported, "replication does not repeat this call")
                        .hint("Use binlog_format = ROW on the source, and slave_run_triggers_for_rbr = NO."),
                );
            }
            if self.logs_statements() {
                return Err(
                    Failure::new(Class::Unsupported, "this call cannot be logged as a statement")
                        .hint("Set binlog_format to ROW or MIXED."),
                );
            }
            let (user, host) = ((SERVER.user)(self.0, &mut 0), (SERVER.host)(self.0, &mut 0));
            if !(SERVER.lacks_privilege)(self.0, SUPER, true) || (SERVER.has_role)(user, host, role.as_ptr()) {
                return Ok(());
            }
        }
        Err(functions::denial(role, ""))
    }

    /// Whether the statement already has an error.
    pub(super) fn has_failed(&self) -> bool {
        // SAFETY: the session is this thread's own.
        unsafe { (SERVER.error)(self.0) != 0 }
    }

    /// Makes the statement fail.
    pub(super) fn raise(&self, function: &CStr, failure: &Failure) {
        let (number, message) = functions::error(function, failure);
        // SAFETY: the session is this thread's own.
        let of_kill = (failure.class == Class::Cancelled).then(|| unsafe { (SERVER.kill_error)(self.0) });
        raise(of_kill.filter(|number| *number != 0).unwrap_or(number), &message);
    }

    /// `thd_binlog_format` would report no binlog within a trigger or a stored function, although the outer statement is logged.
    fn logs_statements(&self) -> bool {
        if !SERVER.has_binlog.load(Ordering::Relaxed) {
            return false;
        }
        // SAFETY: the session is this thread's own, and the value of an enumeration is its static name.
        unsafe { is_named(value(built_in("binlog_format"), self.0.cast()), c"STATEMENT") }
    }
}

//! The session that calls a function: its permission, its interruptible wait for the gateway, and its error.
//!
//! Source: sql_class.cc, sql_acl.cc (`check_role_is_granted`), errmsg-utf8.txt of MariaDB 10.11.

use std::ffi::{CStr, c_char, c_int, c_uint, c_ulong, c_void};
use std::os::fd::BorrowedFd;
use std::sync::atomic::{AtomicBool, Ordering};

use mariadb_messages::accounts::SUPER;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use service_messages::{Class, Connection, Failure, Interest};

use super::bindings::Bindings;
use crate::instance::instance;
use crate::plugins::is_named;
use crate::symbols::{try_find, try_function};
use crate::system_variables::{self, built_in, value};

/// How often a waiting call looks for `KILL` and `max_statement_time`.
const KILL_CHECK_INTERVAL: Timespec = Timespec {
    tv_sec: 0,
    tv_nsec: 50_000_000,
};
/// `THD_WAIT_SLEEP`, which lets the thread pool run other sessions.
const SLEEPING: c_int = 1;

const ER_WRONG_ARGUMENTS: c_uint = 1210;
const ER_SPECIFIC_ACCESS_DENIED_ERROR: c_uint = 1227;
const ER_NOT_SUPPORTED_YET: c_uint = 1235;
const ER_QUERY_INTERRUPTED: c_uint = 1317;
const ER_CONNECT_TO_FOREIGN_DATA_SOURCE: c_uint = 1429;
const ER_QUERY_ON_FOREIGN_DATA_SOURCE: c_uint = 1430;
const ER_FOREIGN_DATA_SOURCE_DOESNT_EXIST: c_uint = 1431;

/// The address of a `THD`.
pub(super) type Thd = *mut c_void;
/// An error ends the call of the gateway.
type Waited = Result<(), Failure>;

pub(super) struct Server {
    current: unsafe extern "C" fn() -> Thd,
    lacks_privilege: unsafe extern "C" fn(Thd, u64, bool) -> bool,
    user: unsafe extern "C" fn(Thd, *mut usize) -> *const c_char,
    host: unsafe extern "C" fn(Thd, *mut usize) -> *const c_char,
    has_role: unsafe extern "C" fn(*const c_char, *const c_char, *const c_char) -> bool,
    is_replica: unsafe extern "C" fn(Thd) -> bool,
    is_galera_applier: unsafe extern "C" fn(Thd) -> c_char,
    has_binlog: &'static AtomicBool,
    kill_level: unsafe extern "C" fn(Thd) -> c_int,
    kill_error: unsafe extern "C" fn(Thd) -> c_uint,
    begin_wait: unsafe extern "C" fn(Thd, c_int),
    end_wait: unsafe extern "C" fn(Thd),
    error: unsafe extern "C" fn(Thd) -> c_int,
    raise: unsafe extern "C" fn(c_uint, *const c_char, c_ulong, ...),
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
        kill_level: try_function(c"thd_kill_level")?,
        kill_error: try_function(c"_ZN3THD12killed_errnoEv")?,
        begin_wait: try_function(c"thd_wait_begin")?,
        end_wait: try_function(c"thd_wait_end")?,
        error: try_function(c"thd_current_status")?,
        raise: try_function(c"my_printf_error")?,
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
        let role = role.to_string_lossy();
        let hint = format!("An administrator runs: CREATE ROLE IF NOT EXISTS {role}; GRANT {role} TO account;");
        Err(Failure::new(Class::Denied, format!("the account lacks the role {role}")).hint(hint))
    }

    /// Connects to the model gateway, unless the statement has been killed.
    pub(super) fn gateway(&self) -> Result<Connection<impl FnMut(BorrowedFd<'_>, Interest) -> Waited>, Failure> {
        self.check_for_kill()?;
        let instance = instance().ok_or_else(|| Failure::new(Class::Unavailable, "the server has no instance"))?;
        let socket = instance.folder.join(service_messages::SOCKET);
        Connection::open(&socket, |socket: BorrowedFd<'_>, interest| self.wait(socket, interest))
    }

    /// Whether the statement already has an error.
    pub(super) fn has_failed(&self) -> bool {
        // SAFETY: the session is this thread's own.
        unsafe { (SERVER.error)(self.0) != 0 }
    }

    /// Makes the statement fail.
    pub(super) fn raise(&self, function: &CStr, failure: &Failure) {
        let code = match failure.class {
            Class::NotFound => ER_FOREIGN_DATA_SOURCE_DOESNT_EXIST,
            Class::InvalidInput => ER_WRONG_ARGUMENTS,
            Class::Unsupported => ER_NOT_SUPPORTED_YET,
            Class::Denied => ER_SPECIFIC_ACCESS_DENIED_ERROR,
            Class::Unavailable | Class::Timeout | Class::Throttled => ER_CONNECT_TO_FOREIGN_DATA_SOURCE,
            Class::TooLarge | Class::InvalidResponse | Class::Failed => ER_QUERY_ON_FOREIGN_DATA_SOURCE,
            // SAFETY: the session is this thread's own.
            Class::Cancelled => match unsafe { (SERVER.kill_error)(self.0) } {
                0 => ER_QUERY_INTERRUPTED,
                code => code,
            },
        };
        let text = match &failure.hint {
            Some(hint) => format!("{failure}. {hint}\0"),
            None => format!("{failure}\0"),
        };
        // SAFETY: the format takes two C strings.
        unsafe { (SERVER.raise)(code, c"%s: %s".as_ptr(), 0, function.as_ptr(), text.as_ptr()) }
    }

    /// `thd_binlog_format` would report no binlog within a trigger or a stored function, although the outer statement is logged.
    fn logs_statements(&self) -> bool {
        if !SERVER.has_binlog.load(Ordering::Relaxed) {
            return false;
        }
        // SAFETY: the session is this thread's own, and the value of an enumeration is its static name.
        unsafe { is_named(value(built_in("binlog_format"), self.0.cast()), c"STATEMENT") }
    }

    fn wait(&self, socket: BorrowedFd<'_>, interest: Interest) -> Waited {
        let event = match interest {
            Interest::Read => PollFlags::IN,
            Interest::Write => PollFlags::OUT,
        };
        // SAFETY: the session is this thread's own.
        let polled = unsafe {
            (SERVER.begin_wait)(self.0, SLEEPING);
            let polled = poll(&mut [PollFd::new(&socket, event)], Some(&KILL_CHECK_INTERVAL));
            (SERVER.end_wait)(self.0);
            polled
        };
        match polled {
            Ok(_) | Err(Errno::INTR) => self.check_for_kill(),
            Err(error) => Err(Failure::new(
                Class::Unavailable,
                format!("the wait for the model gateway failed: {error}"),
            )),
        }
    }

    fn check_for_kill(&self) -> Result<(), Failure> {
        // SAFETY: the session is this thread's own.
        match unsafe { (SERVER.kill_level)(self.0) } {
            0 => Ok(()),
            _ => Err(Failure::new(Class::Cancelled, "query execution was interrupted")),
        }
    }
}

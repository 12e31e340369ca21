//! The logins and the names of MariaDB's sessions, for the audit log.
//!
//! Logins come from a built-in audit plugin, which subscribes to no event of statements. server_audit writes each line with one call
//! on the thread of its session, so the session's names are known without parsing the line.
//!
//! Source: include/mysql/plugin_audit.h, sql_connect.cc (`thd_prepare_connection`), server_audit.c (`write_log`) of MariaDB 10.11.

use std::ffi::{CStr, c_char, c_int, c_uint, c_ulong, c_void};
use std::mem::transmute;
use std::ops::RangeInclusive;

use innodb_library::audit;
use innodb_library::server::Names;

use crate::plugins::Plugin;
use crate::symbols::find;

pub(crate) const PLUGIN: Plugin = Plugin::new(
    AUDIT_PLUGIN,
    &Descriptor {
        interface_version: 0x0302,
        release_session: 0,
        notify,
        classes: 1 << CONNECTION_CLASS,
    },
    c"borealis_logins",
    c"Records logins in the audit log of Borealis",
);
/// `MYSQL_AUDIT_PLUGIN`.
const AUDIT_PLUGIN: c_int = 5;
/// `MYSQL_AUDIT_CONNECTION_CLASS`.
const CONNECTION_CLASS: c_uint = 1;
/// `MYSQL_AUDIT_CONNECTION_DISCONNECT`. The other events of its class end a login or a `COM_CHANGE_USER`.
const DISCONNECT: c_uint = 1;
/// From `ER_NET_READ_ERROR` to `ER_NET_WRITE_INTERRUPTED`.
const NETWORK_ERRORS: RangeInclusive<c_int> = 1158..=1161;

/// `st_mysql_audit`.
#[repr(C)]
struct Descriptor {
    interface_version: c_int,
    release_session: usize,
    notify: unsafe extern "C" fn(*mut c_void, c_uint, *const ConnectionEvent),
    classes: c_ulong,
}

/// The beginning of `mysql_event_connection`.
#[repr(C)]
struct ConnectionEvent {
    kind: c_uint,
    error: c_int,
}

unsafe extern "C" fn notify(_session: *mut c_void, _class: c_uint, event: *const ConnectionEvent) {
    // SAFETY: the plugin subscribes only to the class that has such events.
    let ConnectionEvent { kind, error } = unsafe { event.read() };
    // A health check connects, and leaves without naming a user.
    if kind == DISCONNECT || (NETWORK_ERRORS.contains(&error) && session_text(c"thd_user_name").is_empty()) {
        return audit::forget_login();
    }
    audit::report_login((error != 0).then(|| session_text(c"thd_get_error_message")));
}

pub(crate) fn names() -> Names {
    let [user, client] = [c"thd_user_name", c"thd_client_ip"].map(session_text);
    Names {
        user,
        client,
        database: current_database(),
    }
}

/// Calls a function that returns a text of this thread's session.
pub(crate) fn session_text(function: &CStr) -> String {
    // SAFETY: the callers name functions of sql_class.cc that return null or a C string, which only this thread changes.
    unsafe { text(of_session(function)) }
}

fn current_database() -> String {
    // SAFETY: this function returns null or a `LEX_CSTRING`, which begins with a pointer to a C string.
    unsafe {
        of_session::<*const c_char>(c"thd_current_db")
            .as_ref()
            .map(|name| text(*name))
            .unwrap_or_default()
    }
}

/// Returns null on a thread without a session.
///
/// # Safety
/// `function` must take a session, and return a pointer.
unsafe fn of_session<T>(function: &CStr) -> *const T {
    // SAFETY: see above. `_current_thd` has this type in mysqld.h.
    unsafe {
        let session = transmute::<*mut c_void, extern "C" fn() -> *mut c_void>(find(c"_current_thd"))();
        if session.is_null() {
            return std::ptr::null();
        }
        transmute::<*mut c_void, unsafe extern "C" fn(*mut c_void) -> *const T>(find(function))(session)
    }
}

/// # Safety
/// `pointer` must be null or a C string.
unsafe fn text(pointer: *const c_char) -> String {
    if pointer.is_null() {
        return String::new();
    }
    // SAFETY: see above.
    audit::name(unsafe { CStr::from_ptr(pointer) }.to_bytes())
}

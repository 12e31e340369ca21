//! The system variables and the status table by which tools and drivers recognize Aurora's instances and their roles.
//!
//! Source: include/mysql/plugin.h of MariaDB 10.11.

mod replica_status;
mod version;

use std::ffi::{CStr, CString, c_char, c_int, c_ulong, c_void};
use std::os::unix::ffi::OsStrExt;
use std::ptr::null_mut;
use std::sync::atomic::{AtomicPtr, Ordering};

use innodb_messages::maintenance::RETENTION_VIEW;
use innodb_messages::{Role, Setup};

use crate::calls;
use crate::plugins::{self, BasicVariable, DAEMON, Plugin, Variable};
use crate::protected_settings::innodb_variable;
use crate::symbols::try_find;

/// `PLUGIN_VAR_STR`, `PLUGIN_VAR_READONLY` and `PLUGIN_VAR_NOCMDOPT`.
const CONSTANT_TEXT: c_int = 0x5 | 0x200 | 0x800;

/// The values of the two variables. Their texts are never freed, because a session may be reading them.
static SERVER_ID: AtomicPtr<c_char> = AtomicPtr::new(null_mut());
static VERSION: AtomicPtr<c_char> = AtomicPtr::new(null_mut());

/// Must run before MariaDB's `main`.
pub(crate) fn install(setup: &Setup) {
    let name = CString::new(setup.folder.file_name().unwrap_or_default().as_bytes()).expect("a path has no zero byte");
    let variables = vec![
        constant(c"server_id", c"The name of this instance", &SERVER_ID, name.into_raw()),
        constant(
            c"version",
            c"The version of Aurora MySQL that Borealis stands in for",
            &VERSION,
            version::VERSION.as_ptr().cast_mut(),
        ),
        null_mut(),
    ];
    let version = plugins::server_version();
    let mut identity = Plugin::new(DAEMON, version, c"aurora", c"The system variables of Aurora MySQL");
    identity.variables = variables.leak().as_ptr();
    plugins::install(&[identity.with_init(suspend_binlog_expiry)]);
    for (name, plugin) in [
        ("replica_host_status", replica_status::plugin(version)),
        ("aurora_version()", version::plugin(*version)),
    ] {
        match plugin {
            Ok(plugin) => plugins::install(&[plugin]),
            Err(error) => calls::complain(format_args!("{name} is not available: {error}")),
        }
    }
    if setup.role == Role::Reader {
        show_read_only();
    }
}

/// Gives `@@aurora_server_id` the instance's present identifier.
pub(crate) fn refresh_server_id() {
    let Some(name) = replica_status::topology().and_then(|topology| CString::new(topology["name"].as_str()?).ok())
    else {
        return;
    };
    // SAFETY: `install` has stored a C string, and none is freed.
    if unsafe { CStr::from_ptr(SERVER_ID.load(Ordering::Acquire)) } != name.as_c_str() {
        SERVER_ID.store(name.into_raw(), Ordering::Release);
    }
}

fn constant(
    name: &'static CStr,
    comment: &'static CStr,
    value: &'static AtomicPtr<c_char>,
    text: *mut c_char,
) -> *mut Variable {
    value.store(text, Ordering::Release);
    let variable = BasicVariable {
        header: Variable {
            flags: CONSTANT_TEXT,
            name: name.as_ptr(),
        },
        comment: comment.as_ptr(),
        check_and_update: [0; 2],
        value: value.as_ptr(),
        default: text,
    };
    Box::into_raw(Box::new(variable)).cast()
}

/// Gives `@@innodb_read_only` a value of its own. InnoDB itself stays writable, because a reader applies the binlog.
fn show_read_only() {
    // SAFETY: this variable is a Boolean in static, writable data, and the process has one thread.
    let variable = unsafe { &mut *innodb_variable(c"read_only").cast::<BasicVariable<bool>>() };
    (variable.value, variable.default) = (Box::into_raw(Box::new(true)), true);
}

/// MariaDB purges expired binlogs while it starts, which is before the instance process can apply a stored retention period.
unsafe extern "C" fn suspend_binlog_expiry(_plugin: *mut c_void) -> c_int {
    let view = CString::new(format!("./mysql/{RETENTION_VIEW}.frm")).expect("the path has no zero byte");
    // SAFETY: the path is a C string. The variable has this type in mysqld.h, and no other thread uses it yet.
    unsafe {
        if libc::access(view.as_ptr(), libc::F_OK) == 0 {
            match try_find::<c_ulong>(c"binlog_expire_logs_seconds") {
                Ok(seconds) => seconds.write(0),
                Err(error) => calls::complain(format_args!("this start ignores the binlog retention period: {error}")),
            }
        }
    }
    0
}

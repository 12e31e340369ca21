//! MariaDB's plugin interface. The library's plugins join the built-in ones, so they need no file and cannot be uninstalled.
//!
//! Source: include/mysql/plugin.h, plugin_auth.h, plugin_auth_common.h, sql_plugin.cc (`plugin_init`) of MariaDB 10.11.

use std::ffi::{CStr, c_char, c_int, c_uint, c_ulong, c_void};

pub(crate) use innodb_library::logins::Connection;
pub(crate) use innodb_library::plugin_variables::{BasicVariable, Variable};

use crate::calls;
use crate::symbols::find;

/// `MYSQL_DAEMON_PLUGIN`.
pub(crate) const DAEMON: c_int = 3;
/// `MYSQL_AUTHENTICATION_PLUGIN`.
pub(crate) const AUTHENTICATION: c_int = 7;
/// `CR_OK`.
pub(crate) const ACCEPTED: c_int = -1;
/// `CR_AUTH_USER_CREDENTIALS`.
pub(crate) const REFUSED: c_int = 1;
/// `PLUGIN_LICENSE_BSD`, which stands for all permissive licenses.
const PERMISSIVE_LICENSE: c_int = 2;
/// `MariaDB_PLUGIN_MATURITY_STABLE`.
const STABLE: c_uint = 5;
/// `MYSQL_USERNAME_LENGTH`, and the final zero.
const USER_NAME_BYTES: usize = 513;

/// The function that starts a plugin.
pub(crate) type Init = unsafe extern "C" fn(*mut c_void) -> c_int;

/// `st_maria_plugin`.
#[repr(C)]
#[derive(Clone, Copy)]
pub(crate) struct Plugin {
    kind: c_int,
    pub(crate) info: *const c_void,
    name: *const c_char,
    author: *const c_char,
    description: *const c_char,
    license: c_int,
    pub(crate) init: Option<Init>,
    deinit: usize,
    version: c_uint,
    pub(crate) status_variables: *const StatusVariable,
    pub(crate) variables: *const *mut Variable,
    version_text: *const c_char,
    maturity: c_uint,
}

/// `SHOW_VAR`.
#[repr(C)]
#[derive(Clone, Copy)]
pub(crate) struct StatusVariable {
    pub(crate) name: *const c_char,
    pub(crate) value: *const c_char,
    pub(crate) kind: c_int,
}

/// `mysql_show_var_func`.
pub(crate) type Show =
    unsafe extern "C" fn(*mut c_void, *mut StatusVariable, *mut usize, *const c_void, c_int) -> c_int;

/// `st_mysql_auth`.
#[repr(C)]
pub(crate) struct Authentication {
    pub(crate) interface_version: c_int,
    pub(crate) client_plugin: *const c_char,
    pub(crate) authenticate: unsafe extern "C" fn(*mut Connection, *mut LoginInfo) -> c_int,
    pub(crate) hash_functions: [usize; 2],
}

/// `MYSQL_SERVER_AUTH_INFO`.
#[repr(C)]
pub(crate) struct LoginInfo {
    pub(crate) user: *const u8,
    pub(crate) user_bytes: c_uint,
    pub(crate) authentication_string: *const u8,
    pub(crate) authentication_string_bytes: c_ulong,
    account_and_external_user: [[c_char; USER_NAME_BYTES]; 2],
    pub(crate) password_used: c_int,
    pub(crate) client: *const u8,
    pub(crate) client_bytes: c_uint,
    pub(crate) session: *mut c_void,
}

impl Plugin {
    /// Declares a plugin. `info` is the descriptor that belongs to its `kind`.
    pub(crate) const fn new<T>(
        kind: c_int,
        info: &'static T,
        name: &'static CStr,
        description: &'static CStr,
    ) -> Plugin {
        Plugin {
            kind,
            info: std::ptr::from_ref(info).cast(),
            name: name.as_ptr(),
            author: c"Borealis".as_ptr(),
            description: description.as_ptr(),
            license: PERMISSIVE_LICENSE,
            init: None,
            deinit: 0,
            version: 0x0100,
            status_variables: std::ptr::null(),
            variables: std::ptr::null(),
            version_text: c"1.0".as_ptr(),
            maturity: STABLE,
        }
    }

    /// The same plugin, with a function that MariaDB calls after it has read its options.
    pub(crate) fn with_init(mut self, init: Init) -> Plugin {
        self.init = Some(init);
        self
    }
}

/// Adds built-in plugins. Must run before MariaDB's `main`.
///
/// The list of built-in modules has no free place, so the declarations of one module are replaced by a longer copy. Those of the CSV
/// engine are complete before any C++ initializer has run, and the module cannot be disabled.
pub(crate) fn install(plugins: &[Plugin]) {
    let module = csv_module();
    // SAFETY: the list is writable, and the process has one thread. A module's declarations end with one that consists of zeros.
    unsafe {
        let own = (0..)
            .map(|index| *(*module).add(index))
            .take_while(|plugin| !plugin.info.is_null());
        let all = Vec::from_iter(own.chain(plugins.iter().copied()).chain([std::mem::zeroed()]));
        *module = all.leak().as_mut_ptr();
    }
}

/// The interface version of daemons, storage engines and similar plugins, which is that of the server.
pub(crate) fn server_version() -> &'static c_int {
    // SAFETY: the descriptors of built-in plugins are constants that begin with their interface's version.
    unsafe { &*(**csv_module()).info.cast() }
}

/// The place of the CSV engine's module.
pub(crate) fn csv_module() -> *mut *mut Plugin {
    built_in(c"CSV").unwrap_or_else(|| calls::end("this MariaDB has no built-in CSV engine"))
}

/// The place of the built-in module whose first plugin has this name.
pub(crate) fn built_in(name: &CStr) -> Option<*mut *mut Plugin> {
    let lists = [c"mysql_mandatory_plugins", c"mysql_optional_plugins"].map(find::<*mut Plugin>);
    // SAFETY: both lists are static, and end with null. A plugin that still waits for its C++ initializer has no name.
    lists.into_iter().find_map(|list| unsafe {
        let index = entries(list)
            .iter()
            .position(|plugin| is_named((**plugin).name, name))?;
        Some(list.add(index))
    })
}

/// # Safety
/// `name` must be null or a C string.
pub(crate) unsafe fn is_named(name: *const c_char, wanted: &CStr) -> bool {
    // SAFETY: see above.
    !name.is_null() && unsafe { CStr::from_ptr(name) } == wanted
}

/// A text that MariaDB passes with its length.
///
/// # Safety
/// `start` must be null, or point to `count` bytes that outlive the result.
pub(crate) unsafe fn bytes<'a>(start: *const u8, count: c_uint) -> &'a [u8] {
    if start.is_null() {
        return &[];
    }
    // SAFETY: see above.
    unsafe { std::slice::from_raw_parts(start, count as usize) }
}

/// # Safety
/// `list` must be an array that ends with a null pointer.
pub(crate) unsafe fn entries<T>(list: *const *mut T) -> Vec<*mut T> {
    // SAFETY: nothing after the null pointer is read.
    let entries = (0..).map(|index| unsafe { *list.add(index) });
    entries.take_while(|entry| !entry.is_null()).collect()
}

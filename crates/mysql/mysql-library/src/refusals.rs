//! Statements and settings that would bypass the volume, or write a log that redo cannot follow. No privilege overrides these refusals.

use std::ffi::{CStr, c_char, c_int, c_void};
use std::io;
use std::ptr::NonNull;
use std::sync::{LazyLock, Once};

use innodb_library::calls;
use innodb_library::instance::instance;
use innodb_library::patches::{Stock, replace_function};
use innodb_library::symbols::{find, function};

use crate::server::refuse;

/// InnoDB's settings that become read-only, without their prefix `innodb_`.
const PROTECTED: [&CStr; 10] = [
    c"flush_log_at_trx_commit",
    c"change_buffering",
    c"checksum_algorithm",
    c"log_checksums",
    c"default_row_format",
    c"redo_log_encrypt",
    c"undo_log_encrypt",
    c"redo_log_archive_dirs",
    c"undo_log_truncate",
    // A log that shrinks below its unwritten part deadlocks InnoDB: the log writer waits for a checkpoint, which waits for the log writer.
    c"redo_log_capacity",
];
/// The flag of such a setting.
const READ_ONLY: c_int = 0x200;
/// The word of a plugin's declaration that points to its settings.
const SETTINGS_WORD: usize = 11;

/// The server's own settings that become read-only. With a binlog, its sync is what makes a commit durable.
const PROTECTED_OF_SERVER: [&CStr; 2] = [c"sync_binlog", c"binlog_error_action"];
/// The flag of those.
const READ_ONLY_OF_SERVER: c_int = 0x400;
/// The scopes of `SET PERSIST` and `SET PERSIST_ONLY`.
const PERSISTENT: [c_int; 2] = [3, 4];

/// A handler's answers to the question how it alters a table.
const BY_COPY: c_int = 1;
const INSTANTLY: c_int = 7;
/// The number of `ROW_FORMAT=REDUNDANT`.
const REDUNDANT: c_int = 4;

/// The beginning of a plugin's setting.
#[repr(C)]
struct Setting {
    flags: c_int,
    name: *const c_char,
}

/// The beginning of one of the server's own settings.
#[repr(C)]
struct ServerSetting {
    methods: *const (),
    next: *mut ServerSetting,
    name: *const c_char,
    unused: [usize; 3],
    flags: c_int,
}

/// The beginning of one assignment of `SET`.
#[repr(C)]
struct Assignment {
    methods: *const (),
    value: *const (),
    scope: c_int,
}

static RESOLVE: Stock<unsafe extern "C" fn(*const Assignment, *mut c_void) -> c_int> = Stock::new();
static ROW_FORMAT: LazyLock<unsafe extern "C" fn(*mut c_void, *const c_void) -> c_int> =
    // SAFETY: the name of the symbol encodes its arguments.
    LazyLock::new(|| unsafe { function(c"_ZNK11ha_innobase17get_real_row_typeEPK14HA_CREATE_INFO") });

/// Must run before MySQL's `main`.
pub(crate) fn install() -> io::Result<()> {
    LazyLock::force(&ROW_FORMAT);
    // SAFETY: the process has one thread, and the names of the symbols encode their arguments.
    unsafe {
        RESOLVE.wrap_method(c"_ZTV7set_var", c"_ZN7set_var7resolveEP3THD", resolve)?;
        replace_function(c"_ZN15Innodb_redo_log7executeEv", switch_redo_log as _)
    }
}

/// MySQL resolves all assignments of a statement before it carries out the first.
unsafe extern "C" fn resolve(assignment: *const Assignment, session: *mut c_void) -> c_int {
    // SAFETY: the arguments are MySQL's.
    unsafe {
        if PERSISTENT.contains(&(*assignment).scope) {
            refuse(c"SET PERSIST; put the setting into mysql.cnf, and run `borealis reload`");
            return -1;
        }
        RESOLVE.get()(assignment, session)
    }
}

/// Returns that it has failed.
extern "C" fn switch_redo_log(_statement: *mut c_void) -> bool {
    refuse(c"switching the redo log, because the volume makes all pages from it");
    true
}

/// MySQL enters its data directory after its static data is complete, and before it registers InnoDB's settings.
#[unsafe(no_mangle)]
unsafe extern "C" fn chdir(path: *const c_char) -> c_int {
    static PROTECTION: Once = Once::new();
    if instance().is_some() {
        PROTECTION.call_once(|| {
            PROTECTED.into_iter().for_each(protect);
            PROTECTED_OF_SERVER.into_iter().for_each(protect_of_server);
        });
    }
    // SAFETY: the argument is the caller's.
    unsafe { calls::chdir(path) }
}

fn protect(name: &CStr) {
    // SAFETY: the declaration and the settings are static, writable data, and their list ends with null.
    unsafe {
        let first = *find::<*const *mut Setting>(c"builtin_innobase_plugin").add(SETTINGS_WORD);
        let mut settings = (0..)
            .map(|index| *first.add(index))
            .take_while(|setting| !setting.is_null());
        match settings.find(|setting| CStr::from_ptr((**setting).name) == name) {
            Some(setting) => (*setting).flags |= READ_ONLY,
            None => calls::end(format_args!("this MySQL has no InnoDB setting {name:?}")),
        }
    }
}

fn protect_of_server(name: &CStr) {
    // SAFETY: the settings are static, writable data, and their chain ends with null.
    unsafe {
        let named = |name: &CStr| {
            let first = NonNull::new(*find::<*mut ServerSetting>(c"all_sys_vars"));
            let mut settings = std::iter::successors(first, |setting| NonNull::new(setting.as_ref().next));
            settings.find(|setting| CStr::from_ptr(setting.as_ref().name) == name)
        };
        let is_read_only = |setting: NonNull<ServerSetting>| setting.as_ref().flags & READ_ONLY_OF_SERVER != 0;
        // A setting that is always read-only shows that this build has the flags in the same place.
        match named(name).filter(|setting| !is_read_only(*setting) && named(c"port").is_some_and(is_read_only)) {
            Some(mut setting) => setting.as_mut().flags |= READ_ONLY_OF_SERVER,
            None => calls::end(format_args!("this MySQL keeps its setting {name:?} in an unknown way")),
        }
    }
}

/// Has a table with redundant rows copied instead of altered instantly. Otherwise MySQL may later write outside a row (its bug 110771).
///
/// # Safety
/// The pointers must be those with which InnoDB's handler has `chosen`. The description of a change begins with the table's options.
pub(crate) unsafe fn safe_algorithm(chosen: c_int, handler: *mut c_void, change: *mut c_void) -> c_int {
    // SAFETY: see above.
    match chosen == INSTANTLY && unsafe { ROW_FORMAT(handler, *change.cast()) } == REDUNDANT {
        true => BY_COPY,
        false => chosen,
    }
}

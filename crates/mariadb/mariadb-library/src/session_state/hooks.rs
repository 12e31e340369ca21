//! The places inside MariaDB at which a session learns of an event, or takes part in a decision.
//!
//! Source: set_var.h, handler.h, item_func.cc and mysqld.cc (`create_new_thread`) of MariaDB 10.11.

use std::ffi::{c_char, c_int, c_uint, c_ulong, c_void};
use std::io;

use innodb_library::commits::dependencies;
use innodb_library::endpoint::NEXT_CONNECTION_ID;
use innodb_library::sessions::{self, before_external_effect, note_assigned};
use innodb_session::PinReason;

use super::state;
use crate::calls;
use crate::patches::Stock;
use crate::symbols::function;
use crate::system_variables::Text;
use crate::tables::{self, Kind};

/// `SHOW_OPT_GLOBAL`.
const GLOBAL_SCOPE: c_int = 2;
/// `HA_NO_TRANSACTIONS`.
const NO_TRANSACTIONS: u64 = 1;
/// `ER_UNKNOWN_ERROR`.
const GENERAL_ERROR: c_uint = 1105;

type Opaque = *mut c_void;

/// The beginning of `sys_var`.
#[repr(C)]
struct Variable {
    methods_and_next: [usize; 2],
    name: Text,
}

/// The beginning of `set_var`.
#[repr(C)]
struct Assignment {
    methods_variable_and_value: [usize; 3],
    scope: c_int,
}

/// The beginning of `handler`.
#[repr(C)]
struct Table {
    methods_share_and_table: [usize; 3],
    flags: u64,
}

type NextId = unsafe extern "C" fn() -> u64;
type Assign = unsafe extern "C" fn(*const Variable, Opaque, *const Assignment) -> bool;
type Crash = unsafe extern "C" fn(c_int);
type LockTable = unsafe extern "C" fn(*const Table, Opaque, c_int) -> c_int;
type CreateFile = unsafe extern "C" fn(Opaque, Opaque, Opaque) -> c_int;
type SetNames = unsafe extern "C" fn(Opaque, Opaque) -> c_int;
type PackageVariables = unsafe extern "C" fn(Opaque, Opaque) -> Opaque;
type PreviousValue = unsafe extern "C" fn(Opaque) -> i64;

static NEXT_ID: Stock<NextId> = Stock::new();
static ASSIGN: Stock<Assign> = Stock::new();
static CRASH: Stock<Crash> = Stock::new();
static LOCK_TABLE: Stock<LockTable> = Stock::new();
/// For `INTO OUTFILE` and `INTO DUMPFILE`.
static CREATE_FILE: [Stock<CreateFile>; 2] = [Stock::new(), Stock::new()];
static SET_NAMES: Stock<SetNames> = Stock::new();
static PACKAGE_VARIABLES: Stock<PackageVariables> = Stock::new();
static PREVIOUS_VALUE: Stock<PreviousValue> = Stock::new();

/// Must run before MariaDB's `main`. After a failure no client has a session, and the hooks only pass their calls on.
pub(crate) fn install() {
    if let Err(error) = wrap_all().and_then(|()| state::install()) {
        calls::complain(format_args!("clients will not survive this server: {error}"));
    }
}

fn wrap_all() -> io::Result<()> {
    // SAFETY: the process has one thread, and each replacement has the type of its original.
    unsafe {
        NEXT_ID.wrap(c"_Z14next_thread_idv", next_id)?;
        ASSIGN.wrap(c"_ZN7sys_var6updateEP3THDP7set_var", assign)?;
        CRASH.wrap(c"handle_fatal_signal", crash)?;
        LOCK_TABLE.wrap(c"_ZN7handler16ha_external_lockEP3THDi", lock_table)?;
        CREATE_FILE[0].wrap_method(
            c"_ZTV13select_export",
            c"_ZN13select_export7prepareER4ListI4ItemEP18st_select_lex_unit",
            create_file::<0>,
        )?;
        CREATE_FILE[1].wrap_method(
            c"_ZTV11select_dump",
            c"_ZN11select_dump7prepareER4ListI4ItemEP18st_select_lex_unit",
            create_file::<1>,
        )?;
        SET_NAMES.wrap_method(
            c"_ZTV24set_var_collation_client",
            c"_ZN24set_var_collation_client6updateEP3THD",
            set_names,
        )?;
        PACKAGE_VARIABLES.wrap_method(
            c"_ZTV32Sp_rcontext_handler_package_body",
            c"_ZNK32Sp_rcontext_handler_package_body12get_rcontextEP11sp_rcontext",
            package_variables,
        )?;
        PREVIOUS_VALUE.wrap_method(
            c"_ZTV17Item_func_lastval",
            c"_ZN17Item_func_lastval7val_intEv",
            previous_value,
        )
    }
}

unsafe extern "C" fn next_id() -> u64 {
    // SAFETY: the function takes its own lock.
    NEXT_CONNECTION_ID
        .take()
        .map_or_else(|| unsafe { NEXT_ID.get()() }, u64::from)
}

/// The server handles a fatal signal on the thread that has caused it.
unsafe extern "C" fn crash(signal: c_int) {
    sessions::note_crash();
    // SAFETY: the argument is the caller's.
    unsafe { CRASH.get()(signal) }
}

unsafe extern "C" fn assign(variable: *const Variable, session: Opaque, assignment: *const Assignment) -> bool {
    // SAFETY: the arguments are the caller's.
    unsafe {
        if (*assignment).scope == GLOBAL_SCOPE {
            dependencies::suspend();
        } else {
            note_assigned((*variable).name.bytes());
        }
        ASSIGN.get()(variable, session, assignment)
    }
}

unsafe extern "C" fn set_names(assignment: Opaque, session: Opaque) -> c_int {
    note_assigned(b"character_set_client");
    // SAFETY: the arguments are the caller's.
    unsafe { SET_NAMES.get()(assignment, session) }
}

/// A statement locks its tables, and those of its triggers and functions, before it changes any.
unsafe extern "C" fn lock_table(table: *const Table, session: Opaque, kind: c_int) -> c_int {
    // SAFETY: the arguments are the caller's.
    unsafe {
        if kind == libc::F_WRLCK {
            sessions::note_write((*table).flags & NO_TRANSACTIONS == 0);
            if (*table).flags & NO_TRANSACTIONS != 0 && tables::kind(table.cast(), session) == Kind::WriterOnly {
                before_external_effect();
            }
        }
        LOCK_TABLE.get()(table, session, kind)
    }
}

unsafe extern "C" fn create_file<const KIND: usize>(result: Opaque, columns: Opaque, query: Opaque) -> c_int {
    before_external_effect();
    // SAFETY: the arguments are the caller's.
    unsafe { CREATE_FILE[KIND].get()(result, columns, query) }
}

unsafe extern "C" fn package_variables(handler: Opaque, context: Opaque) -> Opaque {
    sessions::pin(PinReason::Package);
    // SAFETY: the arguments are the caller's.
    unsafe { PACKAGE_VARIABLES.get()(handler, context) }
}

/// `PREVIOUS VALUE FOR` would return `NULL`, as a zero, for a sequence that the session has used on another server.
unsafe extern "C" fn previous_value(item: Opaque) -> i64 {
    // SAFETY: the argument is the caller's. `my_message` has this type in my_sys.h.
    unsafe {
        let value = PREVIOUS_VALUE.get()(item);
        if value == 0 && sessions::has_lost_sequence_values() {
            let text = c"borealis: the previous value of the sequence was lost with the previous server";
            function::<unsafe extern "C" fn(c_uint, *const c_char, c_ulong)>(c"my_message")(
                GENERAL_ERROR,
                text.as_ptr(),
                0,
            );
        }
        value
    }
}

//! The places inside MariaDB at which a session learns of an event, or takes part in a decision.
//!
//! Source: set_var.h, handler.h, item_func.cc and mysqld.cc (`create_new_thread`) of MariaDB 10.11.

use std::cell::Cell;
use std::ffi::{c_char, c_int, c_uint, c_ulong, c_void};
use std::io;

use mariadb_session::{PinReason, Session};
use session_codec::record::{Cipher, Suite};

use super::channel::SocketChannel;
use super::client::Client;
use super::openssl::Evp;
use super::server::{self, ASSIGNED, FINGERPRINT};
use crate::patches::Stock;
use crate::symbols::function;
use crate::system_variables::Text;
use crate::tables::{self, Kind};
use crate::{audit, calls, commits};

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

thread_local! {
    /// The ID for the connection that this thread has just accepted.
    pub(crate) static NEXT_CONNECTION_ID: Cell<Option<u32>> = const { Cell::new(None) };
}

/// Must run before MariaDB's `main`. After a failure no client has a session, and the hooks only pass their calls on.
pub(crate) fn install() {
    if let Err(error) = wrap_all().and_then(|()| server::install()) {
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

fn with_session<R>(action: impl FnOnce(&mut Session<SocketChannel>) -> R) -> Option<R> {
    Client::own()?.with_session(|session, _| action(session))
}

/// Whether this thread's login is that of a session from another server.
pub(crate) fn is_resuming() -> bool {
    with_session(|session| session.resumed_account().is_some()) == Some(true)
}

/// Whether this thread's session has begun on a reader.
pub(crate) fn is_read_only() -> bool {
    with_session(|session| session.is_read_only()) == Some(true)
}

/// Whether this thread's client is known to use another endpoint than the cluster endpoint.
pub(crate) fn is_of_custom_endpoint() -> bool {
    Client::own().is_some_and(|client| client.shared.is_of_custom_endpoint())
}

/// The running statement is about to do something that no rollback undoes, so its transaction must not end with a retryable error.
pub(crate) fn before_external_effect() {
    commits::suspend_early_release();
    with_session(Session::note_lasting_effect);
}

/// Decides a login whose account has this method and stored hash. A resumed session needs only the same ones as before.
pub(crate) fn admits(method: &str, stored_hash: &[u8], is_authenticated: bool) -> bool {
    if Client::own().is_none() {
        return is_authenticated;
    }
    let fingerprint = Evp::hmac(Suite::Aes128Gcm, method.as_bytes(), stored_hash);
    let is_unchanged = with_session(|session| Some(session.resumed_account()?.fingerprint == fingerprint)).flatten();
    if is_unchanged.is_some() {
        audit::METHOD.set(Some("resumed"));
    }
    let is_admitted = is_unchanged.unwrap_or(is_authenticated);
    FINGERPRINT.set(is_admitted.then_some(fingerprint));
    is_admitted
}

unsafe extern "C" fn next_id() -> u64 {
    // SAFETY: the function takes its own lock.
    NEXT_CONNECTION_ID
        .take()
        .map_or_else(|| unsafe { NEXT_ID.get()() }, u64::from)
}

/// The server handles a fatal signal on the thread that has caused it.
unsafe extern "C" fn crash(signal: c_int) {
    Client::note_crash();
    // SAFETY: the argument is the caller's.
    unsafe { CRASH.get()(signal) }
}

fn note_assigned(name: &[u8]) {
    ASSIGNED.with_borrow_mut(|names| {
        if !names.iter().any(|known| known.as_bytes() == name) {
            names.push(String::from_utf8_lossy(name).into_owned());
        }
    });
}

unsafe extern "C" fn assign(variable: *const Variable, session: Opaque, assignment: *const Assignment) -> bool {
    // SAFETY: the arguments are the caller's.
    unsafe {
        if (*assignment).scope == GLOBAL_SCOPE {
            commits::suspend_early_release();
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
            with_session(|session| session.note_write((*table).flags & NO_TRANSACTIONS == 0));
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
    with_session(|session| session.pin(PinReason::Package));
    // SAFETY: the arguments are the caller's.
    unsafe { PACKAGE_VARIABLES.get()(handler, context) }
}

/// `PREVIOUS VALUE FOR` would return `NULL`, as a zero, for a sequence that the session has used on another server.
unsafe extern "C" fn previous_value(item: Opaque) -> i64 {
    // SAFETY: the argument is the caller's. `my_message` has this type in my_sys.h.
    unsafe {
        let value = PREVIOUS_VALUE.get()(item);
        if value == 0 && with_session(|session| session.has_lost_sequence_values()) == Some(true) {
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

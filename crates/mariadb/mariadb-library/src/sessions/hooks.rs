//! The places inside MariaDB at which a session learns of an event, or takes part in a decision.
//!
//! Source: set_var.h, handler.h, item_func.cc and mysqld.cc (`create_new_thread`) of MariaDB 10.11.

use std::cell::Cell;
use std::ffi::{CStr, c_char, c_int, c_uint, c_ulong, c_void};
use std::io;
use std::sync::OnceLock;

use mariadb_session::{PinReason, Session};
use session_codec::record::{Cipher, Suite};

use super::channel::SocketChannel;
use super::client::Client;
use super::openssl::Evp;
use super::server::{self, ASSIGNED, FINGERPRINT, Text};
use crate::patches::{replace_method, wrap_function};
use crate::symbols::{function, try_find};
use crate::{audit, calls};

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
type LockTable = unsafe extern "C" fn(*const Table, Opaque, c_int) -> c_int;
type SetNames = unsafe extern "C" fn(Opaque, Opaque) -> c_int;
type PackageVariables = unsafe extern "C" fn(Opaque, Opaque) -> Opaque;
type PreviousValue = unsafe extern "C" fn(Opaque) -> i64;

/// A function of the server that one of this module stands in for.
struct Stock<F>(OnceLock<F>);

static NEXT_ID: Stock<NextId> = Stock(OnceLock::new());
static ASSIGN: Stock<Assign> = Stock(OnceLock::new());
static LOCK_TABLE: Stock<LockTable> = Stock(OnceLock::new());
static SET_NAMES: Stock<SetNames> = Stock(OnceLock::new());
static PACKAGE_VARIABLES: Stock<PackageVariables> = Stock(OnceLock::new());
static PREVIOUS_VALUE: Stock<PreviousValue> = Stock(OnceLock::new());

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
        LOCK_TABLE.wrap(c"_ZN7handler16ha_external_lockEP3THDi", lock_table)?;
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

impl<F: Copy> Stock<F> {
    /// # Safety
    /// As for [`wrap_function`].
    unsafe fn wrap(&self, name: &CStr, ours: F) -> io::Result<()> {
        // SAFETY: see above.
        let stock = unsafe { wrap_function(name, ours)? };
        self.0.get_or_init(|| stock);
        Ok(())
    }

    /// # Safety
    /// As for [`replace_method`]. `F` must be the type of a pointer to the method.
    unsafe fn wrap_method(&self, table: &CStr, name: &CStr, ours: F) -> io::Result<()> {
        let stock = try_find::<()>(name)?;
        // SAFETY: see above.
        unsafe {
            self.0.get_or_init(|| std::mem::transmute_copy(&stock));
            replace_method(table, stock, std::mem::transmute_copy(&ours))
        }
    }

    fn get(&self) -> F {
        *self.0.get().expect("set before MariaDB runs")
    }
}

fn with_session<R>(action: impl FnOnce(&mut Session<SocketChannel>) -> R) -> Option<R> {
    Client::own()?.with_session(|session, _| action(session))
}

/// Whether this thread's login is that of a session from another server.
pub(crate) fn is_resuming() -> bool {
    with_session(|session| session.resumed_account().is_some()) == Some(true)
}

/// The running statement is about to do something that no rollback undoes, so it must not end with a retryable error.
pub(crate) fn before_external_effect() {
    with_session(|session| session.note_write(false));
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
        if (*assignment).scope != GLOBAL_SCOPE {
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
        }
        LOCK_TABLE.get()(table, session, kind)
    }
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

//! Reads the state of this thread's session from MariaDB, without running a statement.
//!
//! Source: sql_class.h, set_var.h, sql_string.h and mdl.h of MariaDB 10.11.

use std::borrow::Cow;
use std::ffi::{CStr, c_char, c_int, c_void};
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{LazyLock, OnceLock};

use innodb_library::sessions::{self, is_shutting_down, is_stopping};
use innodb_messages::Role;
use innodb_session::{Account, Facts, PinReason, Results, Server};

use super::offsets::{Offsets, Thd};
use crate::calls;
use crate::instance::instance;
use crate::symbols::{try_find, try_function};
use crate::system_variables::{self, Scope, Text, Variable, built_in, value};

/// `OPTION_NOT_AUTOCOMMIT`.
const NOT_AUTOCOMMIT: u64 = 1 << 19;
/// `MAX_HOSTNAME`. In a `Security_context` the role follows the account's host.
const HOST_BYTES: usize = 256;
const ISOLATION_LEVELS: [&CStr; 4] = [
    c"READ-UNCOMMITTED",
    c"READ-COMMITTED",
    c"REPEATABLE-READ",
    c"SERIALIZABLE",
];
/// The XIDs of ordinary transactions begin with one of these.
const INTERNAL_XIDS: [&[u8]; 2] = [b"MySQLXid", b"WSREPXi"];

/// `MYSQL_XID`.
#[repr(C)]
struct Xid {
    format: i64,
    lengths: [i64; 2],
    data: [u8; 128],
}

struct Symbols {
    thread_handling: &'static AtomicU64,
    current: extern "C" fn() -> Thd,
    database: unsafe extern "C" fn(Thd) -> *const Text,
    account_user: unsafe extern "C" fn(Thd, &mut usize) -> *const c_char,
    account_host: unsafe extern "C" fn(Thd, &mut usize) -> *const c_char,
    options: unsafe extern "C" fn(Thd, u64) -> u64,
    isolation: unsafe extern "C" fn(Thd) -> c_int,
    is_read_only: unsafe extern "C" fn(Thd) -> c_int,
    xid: unsafe extern "C" fn(Thd, &mut Xid),
    has_temporary_tables: unsafe extern "C" fn(Thd) -> bool,
    locks: unsafe extern "C" fn(Thd) -> *mut c_void,
    has_explicit_locks: unsafe extern "C" fn(*mut c_void) -> bool,
}

static SYMBOLS: OnceLock<Symbols> = OnceLock::new();
/// The variables that are read after each request. They exist only once MariaDB has started.
static VARIABLES: LazyLock<[Variable; 4]> =
    LazyLock::new(|| ["in_transaction", "warning_count", "tx_isolation", "tx_read_only"].map(built_in));
static OFFSETS: OnceLock<Offsets> = OnceLock::new();

/// Looks up the server's symbols.
pub(super) fn install() -> io::Result<()> {
    // SAFETY: the symbols have these types.
    let symbols = unsafe {
        Symbols {
            thread_handling: AtomicU64::from_ptr(try_find(c"thread_handling")?),
            current: try_function(c"_current_thd")?,
            database: try_function(c"thd_current_db")?,
            account_user: try_function(c"thd_priv_user")?,
            account_host: try_function(c"thd_priv_host")?,
            options: try_function(c"thd_test_options")?,
            isolation: try_function(c"thd_tx_isolation")?,
            is_read_only: try_function(c"thd_tx_is_read_only")?,
            xid: try_function(c"thd_get_xid")?,
            has_temporary_tables: try_function(c"_ZN3THD24has_thd_temporary_tablesEv")?,
            locks: try_function(c"thd_mdl_context")?,
            has_explicit_locks: try_function(c"_ZN11MDL_context18has_explicit_locksEv")?,
        }
    };
    system_variables::require()?;
    SYMBOLS.get_or_init(|| symbols);
    Ok(())
}

fn symbols() -> &'static Symbols {
    SYMBOLS.get().expect("without them the proxy sends no shared file")
}

/// Sessions need the symbols, and a thread for each connection. A thread pool would wait on a socket whose input was read ahead.
pub(crate) fn are_supported() -> bool {
    // `SCHEDULER_ONE_THREAD_PER_CONNECTION` is zero.
    SYMBOLS
        .get()
        .is_some_and(|symbols| symbols.thread_handling.load(Ordering::Relaxed) == 0)
}

/// This thread's session. MariaDB has one whenever it reads from a client or writes to it.
fn session() -> Thd {
    let session = (symbols().current)();
    assert!(!session.is_null());
    session
}

/// After a failure the next session tries again.
fn offsets() -> Option<&'static Offsets> {
    let find = || {
        // SAFETY: the session is this thread's, and the variable copies one of its fields.
        let found = unsafe { Offsets::find(session(), |probe| *value(built_in("last_insert_id"), probe)) };
        if found.is_none() {
            calls::complain("a session has an unknown layout, so its client ends with this server");
        }
        found.map(|found| OFFSETS.get_or_init(|| found))
    };
    OFFSETS.get().or_else(find)
}

/// This thread's session, and whether the proxy has asked for it.
pub(crate) struct Current {
    pub(crate) is_recalled: bool,
}

impl Server for Current {
    fn history(&self) -> &[u8] {
        instance().map_or(&[], |_| crate::setup::setup().history.as_bytes())
    }

    fn account(&self) -> Option<Account> {
        // Without an account no session begins or is restored, so the other methods have the offsets.
        offsets()?;
        // SAFETY: both functions return a C string of this thread's session.
        let [user, host] = [symbols().account_user, symbols().account_host]
            .map(|part| unsafe { CStr::from_ptr(part(session(), &mut 0)) });
        sessions::account(user.to_bytes(), host.to_bytes())
    }

    fn database(&self) -> &[u8] {
        // SAFETY: only this thread changes it, and not during a call of the library.
        unsafe { (*(symbols().database)(session())).bytes() }
    }

    fn role(&self) -> Cow<'_, [u8]> {
        // SAFETY: as for the database.
        unsafe {
            CStr::from_ptr((symbols().account_host)(session(), &mut 0).add(HOST_BYTES))
                .to_bytes()
                .into()
        }
    }

    fn setting(&self, name: &str) -> Option<Vec<u8>> {
        // SAFETY: the session is this thread's.
        unsafe { system_variables::text(name, session(), Scope::Session) }
    }

    fn is_reader(&self) -> bool {
        crate::setup::role() == Some(Role::Reader)
    }

    fn take_assigned_settings(&self) -> Vec<String> {
        sessions::take_assigned()
    }

    fn facts(&self) -> Facts {
        let (session, offsets) = (session(), offsets().expect("the session has an account"));
        let [in_transaction, warning_count, isolation, read_only] = *VARIABLES;
        // SAFETY: the session is this thread's, the variables have these types, and the offsets lie in it.
        unsafe {
            let is_in_transaction = *value::<u64>(in_transaction, session) != 0;
            let (level, is_read_only) = (
                (symbols().isolation)(session) as u8,
                (symbols().is_read_only)(session) != 0,
            );
            let has_usual_level =
                ISOLATION_LEVELS.get(usize::from(level)) == Some(&CStr::from_ptr(value(isolation, session)));
            let has_usual_access = is_read_only == (*value::<u8>(read_only, session) != 0);
            Facts {
                is_in_transaction,
                autocommits: (symbols().options)(session, NOT_AUTOCOMMIT) == 0,
                next_isolation: (!is_in_transaction && !has_usual_level).then_some(level),
                is_next_read_only: (!is_in_transaction && !has_usual_access).then_some(is_read_only),
                has_warnings: *value::<u64>(warning_count, session) != 0,
                has_sequence_values: *session.add(offsets.sequences) != 0,
                results: offsets.results.map(|at| *session.add(at)),
            }
        }
    }

    fn pin(&self) -> Option<PinReason> {
        let (session, offsets) = (session(), offsets().expect("the session has an account"));
        // SAFETY: the session is this thread's, and the offsets lie in it.
        let conditions = unsafe {
            let mut xid: Xid = std::mem::zeroed();
            (symbols().xid)(session, &mut xid);
            [
                (
                    PinReason::Xa,
                    xid.format != -1 && !INTERNAL_XIDS.iter().any(|prefix| xid.data.starts_with(prefix)),
                ),
                (
                    PinReason::Lock,
                    (symbols().has_explicit_locks)((symbols().locks)(session)),
                ),
                (PinReason::TemporaryTable, (symbols().has_temporary_tables)(session)),
                (PinReason::UserVariable, *session.add(offsets.user_variables) != 0),
                (PinReason::NamedStatement, *session.add(offsets.named_statements) != 0),
            ]
        };
        conditions
            .into_iter()
            .find_map(|(reason, holds)| holds.then_some(reason))
    }

    fn restore_results(&self, results: Results) {
        for (at, word) in offsets()
            .expect("the session has an account")
            .results
            .into_iter()
            .zip(results)
        {
            // SAFETY: these are plain numbers of this thread's session.
            unsafe { *session().add(at) = word };
        }
    }

    fn is_recalled(&self) -> bool {
        self.is_recalled || is_shutting_down()
    }

    fn is_stopping(&self) -> bool {
        is_stopping()
    }
}

//! MySQL's part of [`innodb_library::sessions`]: what a session has, and when that changes.

mod hooks;

use std::borrow::Cow;
use std::ffi::{CStr, c_int, c_void};
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{LazyLock, OnceLock};

use innodb_library::replication::identifier;
use innodb_library::server::Scope;
use innodb_library::sessions::{self, is_shutting_down, is_stopping};
use innodb_library::symbols::{try_find, try_function};
use innodb_library::{calls, setup};
use innodb_messages::Role;
use innodb_session::{Account, Facts, PinReason, Results, Server};

use crate::system_variables::{self, built_in, value};
use crate::thd::{self, Session, THD, name};
pub(crate) use hooks::watch_crashes;

/// Among a session's options: `autocommit` is off; it has run `LOCK TABLES`.
const NOT_AUTOCOMMIT: u64 = 1 << 19;
const TABLE_LOCK: u64 = 1 << 21;
/// The kinds of metadata locks that outlast a transaction: the global read lock, the backup lock, `GET_LOCK` and the locking service.
const LASTING_LOCKS: [c_int; 4] = [0, 1, 10, 11];
const ISOLATION_LEVELS: [&CStr; 4] = [
    c"READ-UNCOMMITTED",
    c"READ-COMMITTED",
    c"REPEATABLE-READ",
    c"SERIALIZABLE",
];
/// The functions that return the last insert ID, the number of found rows and that of changed rows.
const RESULTS: [&CStr; 3] = [
    c"_ZN24Item_func_last_insert_id7val_intEv",
    c"_ZN20Item_func_found_rows7val_intEv",
    c"_ZN19Item_func_row_count7val_intEv",
];
/// More words than the item of such a function has.
const ITEM_WORDS: usize = 256;

/// The ID of a transaction.
#[repr(C)]
struct Xid {
    format: i64,
    lengths: [i64; 2],
    data: [u8; 128],
}

struct Symbols {
    thread_handling: &'static AtomicU64,
    isolation: unsafe extern "C" fn(Session) -> c_int,
    is_read_only: unsafe extern "C" fn(Session) -> c_int,
    xid: unsafe extern "C" fn(Session, &mut Xid),
    has_locks: unsafe extern "C" fn(*mut c_void, c_int) -> bool,
    /// The indexes of the words of a session that have the [`RESULTS`].
    results: [usize; RESULTS.len()],
}

static SYMBOLS: OnceLock<Symbols> = OnceLock::new();
/// The variables that are read after each request. They exist only once MySQL has started.
static VARIABLES: LazyLock<[usize; 3]> =
    LazyLock::new(|| ["warning_count", "transaction_isolation", "transaction_read_only"].map(built_in));

/// Must run before MySQL's `main`. After a failure no client has a session, and the hooks only pass their calls on.
pub(crate) fn install() {
    match hooks::install().and_then(|()| look_up()) {
        Ok(symbols) => drop(SYMBOLS.get_or_init(|| symbols)),
        Err(error) => calls::complain(format_args!("clients will not survive this server: {error}")),
    }
}

fn look_up() -> io::Result<Symbols> {
    let [insert_id, found_rows, row_count] = RESULTS.map(find_result);
    // SAFETY: the symbols have these types.
    unsafe {
        Ok(Symbols {
            thread_handling: AtomicU64::from_ptr(try_find(c"_ZN26Connection_handler_manager15thread_handlingE")?),
            isolation: try_function(c"thd_tx_isolation")?,
            is_read_only: try_function(c"thd_tx_is_read_only")?,
            xid: try_function(c"thd_get_xid")?,
            has_locks: try_function(c"_ZNK11MDL_context9has_locksEN7MDL_key18enum_mdl_namespaceE")?,
            results: [insert_id?, found_rows?, row_count?],
        })
    }
}

/// Lets a function read a marked session, to see which word it returns.
fn find_result(getter: &CStr) -> io::Result<usize> {
    // SAFETY: the variable is this thread's session. With an item without arguments, the function follows no pointer of that session.
    let found = unsafe {
        let (getter, current) = (
            try_function::<unsafe extern "C" fn(&[u64; ITEM_WORDS]) -> u64>(getter)?,
            try_find::<Session>(c"current_thd")?,
        );
        innodb_library::thd::probe(|fake| {
            let own = current.replace(fake);
            let word = getter(&[0; ITEM_WORDS]);
            current.write(own);
            word
        })
    };
    found.ok_or_else(|| io::Error::other("a session has an unknown layout"))
}

fn symbols() -> &'static Symbols {
    SYMBOLS.get().expect("without them the proxy sends no shared file")
}

/// Sessions need the symbols, and a thread for each connection, which is number zero.
pub(crate) fn are_supported() -> bool {
    SYMBOLS
        .get()
        .is_some_and(|symbols| symbols.thread_handling.load(Ordering::Relaxed) == 0)
}

/// MySQL has a session whenever it reads from a client or writes to it.
fn session() -> Session {
    thd::session().expect("the thread serves a client")
}

/// This thread's session, and whether the proxy has asked for it.
pub(crate) struct Current {
    pub(crate) is_recalled: bool,
}

impl Server for Current {
    fn history(&self) -> &[u8] {
        setup::setup().history.as_bytes()
    }

    fn account(&self) -> Option<Account> {
        // Without an account no session begins or is restored, so the other methods find the locks.
        hooks::locks_of(session())?;
        sessions::account(name(c"priv_user"), name(c"priv_host"))
    }

    fn database(&self) -> &[u8] {
        thd::database()
    }

    fn role(&self) -> Cow<'_, [u8]> {
        let quoted = |part: &[u8]| identifier(&String::from_utf8_lossy(part));
        let mut roles = Vec::from_iter(thd::roles().map(|role| role.map(quoted).join("@")));
        roles.sort();
        roles.join(",").into_bytes().into()
    }

    fn is_mysql(&self) -> bool {
        true
    }

    fn setting(&self, name: &str) -> Option<Vec<u8>> {
        system_variables::text(name, Scope::Session)
    }

    fn is_reader(&self) -> bool {
        setup::role() == Some(Role::Reader)
    }

    fn take_assigned_settings(&self) -> Vec<String> {
        sessions::take_assigned()
    }

    fn facts(&self) -> Facts {
        let (session, [warning_count, isolation, read_only]) = (session(), *VARIABLES);
        // SAFETY: the session is this thread's, the variables have these types, and the words lie in it.
        unsafe {
            let is_in_transaction = (THD.is_in_transaction)(session);
            let (level, is_read_only) = (
                (symbols().isolation)(session) as u8,
                (symbols().is_read_only)(session) != 0,
            );
            let has_usual_level =
                ISOLATION_LEVELS.get(usize::from(level)) == Some(&CStr::from_ptr(value(isolation, session)));
            let has_usual_access = is_read_only == *value::<bool>(read_only, session);
            let [insert_id, found_rows, row_count] = symbols().results.map(|at| *session.cast::<u64>().add(at));
            Facts {
                is_in_transaction,
                autocommits: (THD.options)(session, NOT_AUTOCOMMIT) == 0,
                next_isolation: (!is_in_transaction && !has_usual_level).then_some(level),
                is_next_read_only: (!is_in_transaction && !has_usual_access).then_some(is_read_only),
                has_warnings: *value::<u64>(warning_count, session) != 0,
                has_sequence_values: false,
                results: [insert_id, found_rows, row_count, 0, 0],
            }
        }
    }

    fn pin(&self) -> Option<PinReason> {
        let session = session();
        let locks = hooks::locks_of(session).expect("the session has an account");
        // SAFETY: the session is this thread's.
        let conditions = unsafe {
            let mut xid: Xid = std::mem::zeroed();
            (symbols().xid)(session, &mut xid);
            let has_lock = (THD.options)(session, TABLE_LOCK) != 0
                || LASTING_LOCKS.into_iter().any(|kind| (symbols().has_locks)(locks, kind));
            [
                (PinReason::Xa, xid.format != -1 && !xid.data.starts_with(b"MySQLXid")),
                (PinReason::Lock, has_lock),
                (PinReason::TemporaryTable, hooks::has_temporary_tables(session)),
            ]
        };
        conditions
            .into_iter()
            .find_map(|(reason, holds)| holds.then_some(reason))
    }

    fn restore_results(&self, results: Results) {
        for (at, word) in symbols().results.into_iter().zip(results) {
            // SAFETY: these are plain numbers of this thread's session.
            unsafe { *session().cast::<u64>().add(at) = word };
        }
    }

    fn is_recalled(&self) -> bool {
        self.is_recalled || is_shutting_down()
    }

    fn is_stopping(&self) -> bool {
        is_stopping()
    }
}

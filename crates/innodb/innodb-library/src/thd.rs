//! What is the same about the sessions of both servers, whose class is `THD`.

use std::ffi::{CStr, c_char, c_int, c_ulong, c_void};
use std::sync::{LazyLock, OnceLock};

use crate::symbols::{find, function};

/// More words than a `THD` has.
pub const PROBE_WORDS: usize = 16 << 10;
/// Each word of a probe is this plus its index.
pub const PROBE_MARK: u64 = 0x5a5a << 48;

/// `OPTION_NOT_AUTOCOMMIT` and `OPTION_BEGIN`.
const DEFERRED_COMMIT: u64 = 1 << 19 | 1 << 20;
/// `OPTION_TABLE_LOCK`.
const LOCKED_TABLES: u64 = 1 << 21;

/// A `THD`.
pub type Session = *mut c_void;

// SAFETY: the symbol has this type in mysql/plugin.h.
static COMMAND: LazyLock<unsafe extern "C" fn(Session) -> c_int> =
    LazyLock::new(|| unsafe { function(c"thd_sql_command") });

// SAFETY: the same.
static OPTIONS: LazyLock<unsafe extern "C" fn(Session, u64) -> u64> =
    LazyLock::new(|| unsafe { function(c"thd_test_options") });

/// `SHOW_VAR`. In `com_status_vars`, the value is the offset of a counter.
#[repr(C)]
struct Counter {
    name: *const c_char,
    offset: usize,
    kind: c_int,
}

/// Kinds of statements, which are named as in `SHOW STATUS LIKE 'Com%'`.
pub struct Commands(&'static [&'static CStr], OnceLock<Vec<c_int>>);

impl Commands {
    /// They are looked up at their first use.
    pub const fn named(names: &'static [&'static CStr]) -> Commands {
        Commands(names, OnceLock::new())
    }

    /// Whether the session's statement is one of them.
    ///
    /// # Safety
    /// The session must be this thread's.
    pub unsafe fn has_statement_of(&self, session: Session) -> bool {
        let numbers = self
            .1
            .get_or_init(|| self.0.iter().map(|name| command_number(name)).collect());
        // SAFETY: see above.
        numbers.contains(&unsafe { COMMAND(session) })
    }
}

/// Whether the session is in a transaction block or has autocommit off.
///
/// # Safety
/// The session must be this thread's.
pub unsafe fn defers_commit(session: Session) -> bool {
    // SAFETY: see above.
    unsafe { OPTIONS(session, DEFERRED_COMMIT) != 0 }
}

/// Whether the session has run `LOCK TABLES`, after which its statements do not lock their tables again.
///
/// # Safety
/// The session must be this thread's.
pub unsafe fn has_locked_tables(session: Session) -> bool {
    // SAFETY: see above.
    unsafe { OPTIONS(session, LOCKED_TABLES) != 0 }
}

/// The `enum_sql_command` of a kind of statement, which is named as in `SHOW STATUS LIKE 'Com%'`.
pub fn command_number(kind: &CStr) -> c_int {
    let first = find::<Counter>(c"com_status_vars");
    // SAFETY: the list ends with an entry without a name.
    let offset = |kind: &CStr| unsafe {
        let mut counters = (0..)
            .map(|index| &*first.add(index))
            .take_while(|counter| !counter.name.is_null());
        counters
            .find(|counter| CStr::from_ptr(counter.name) == kind)
            .expect("the server counts these statements")
            .offset
    };
    // The counters are an array that the command indexes, and `SELECT` is command 0.
    ((offset(kind) - offset(c"select")) / size_of::<c_ulong>()) as c_int
}

/// Finds a field whose place differs between builds. `getter` gets a fake session, and returns the value that it has read from it.
/// The result is the index of that word.
pub fn probe(getter: impl FnOnce(Session) -> u64) -> Option<usize> {
    let mut words = Vec::from_iter((0..PROBE_WORDS as u64).map(|index| PROBE_MARK + index));
    let index = getter(words.as_mut_ptr().cast()).checked_sub(PROBE_MARK)?;
    usize::try_from(index).ok().filter(|index| *index < PROBE_WORDS)
}

//! The tables that foreign keys connect. InnoDB reads and changes them on each other's behalf, without a lock of their handlers.
//!
//! They are looked up in the background when an early release first needs them. Until then, every table counts as one of them.

use std::ffi::{CStr, CString, c_char, c_uint};
use std::io;
use std::sync::Mutex;
use std::time::Duration;

use early_release::Tables;

use crate::instance::locked;
use crate::symbols::function;
use crate::{calls, maintenance, threads};

const SETTINGS: &str = "SET sql_log_off = 1, slow_query_log = 0, sql_select_limit = 100000000, max_statement_time = 0";
/// The names have the form `database/table`, in the encoding of file names.
const KEYS: &str = "SELECT for_name, ref_name FROM information_schema.innodb_sys_foreign";
/// The least time between two lookups.
const PAUSE: Duration = Duration::from_secs(1);
/// Room for a decoded name.
const NAME_BYTES_MAX: usize = 512;

struct State {
    linked: Option<Tables>,
    /// How often the tables may have changed.
    changes_count: u64,
    is_looking_up: bool,
}

static STATE: Mutex<State> = Mutex::new(State {
    linked: None,
    changes_count: 0,
    is_looking_up: false,
});

/// The number of a table in a set of [`Tables`], from its database's name and its own.
pub(super) fn number_of([database, table]: [&CStr; 2]) -> u64 {
    crc32c::crc32c_append(crc32c::crc32c(database.to_bytes_with_nul()), table.to_bytes()).into()
}

/// A statement may have added or renamed such a table, and still suspends early release.
pub(super) fn forget() {
    let mut state = locked(&STATE);
    (state.linked, state.changes_count) = (None, state.changes_count + 1);
}

/// Runs `body` with a set that includes all of them. A statement that changes them cannot end its suspension meanwhile.
pub(super) fn with_linked_tables<R>(body: impl FnOnce(&Tables) -> R) -> R {
    let mut state = locked(&STATE);
    if state.linked.is_none() && !state.is_looking_up {
        let changes_count = state.changes_count;
        state.is_looking_up = threads::without_signals(move || refresh(changes_count)).is_ok();
    }
    body(state.linked.as_ref().unwrap_or(&Tables::ALL))
}

fn refresh(changes_count: u64) {
    match look_up() {
        Ok(linked) => {
            let mut state = locked(&STATE);
            state.linked = (state.changes_count == changes_count).then_some(linked);
        }
        Err(error) if maintenance::is_open() => {
            calls::complain(format_args!("the foreign keys were not read: {error}"))
        }
        Err(_) => {}
    }
    std::thread::sleep(PAUSE);
    locked(&STATE).is_looking_up = false;
}

fn look_up() -> io::Result<Tables> {
    let mut linked = Tables::NONE;
    for path in maintenance::rows([SETTINGS, KEYS].map(str::as_bytes))?.concat() {
        let (database, table) = path.split_once('/').ok_or(io::ErrorKind::InvalidData)?;
        linked.add(number_of([&decode(database)?, &decode(table)?]));
    }
    Ok(linked)
}

fn decode(file_name: &str) -> io::Result<CString> {
    let (file_name, mut name) = (CString::new(file_name)?, [0; NAME_BYTES_MAX]);
    // SAFETY: the name of the symbol encodes its type. It writes a C string of less than the given length.
    unsafe {
        let convert: unsafe extern "C" fn(*const c_char, *mut c_char, usize, bool) -> c_uint =
            function(c"_Z21filename_to_tablenamePKcPcmb");
        convert(file_name.as_ptr(), name.as_mut_ptr(), name.len(), true);
        Ok(CStr::from_ptr(name.as_ptr()).to_owned())
    }
}

//! The conflicts on unique keys that Galera's certification does not see, and the values of `AUTO_INCREMENT`.
//!
//! Source: handler.cc (`ha_check_inserver_constraints`) and ha_innodb.cc (`wsrep_append_keys`) of MariaDB 10.11.

use std::cell::Cell;
use std::ffi::{c_int, c_long, c_ulong};
use std::io;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use crate::patches::Stock;
use crate::sessions;
use crate::symbols::{find, function};
use crate::system_variables::{Variable, built_in, value};
use crate::tables::{self, Handler, Kind};
use crate::thd::{Session, THD, is_galera_applier};

/// `HA_ERR_FOUND_DUPP_KEY`, `HA_ERR_INTERNAL_ERROR` and `HA_ERR_LOCK_DEADLOCK`.
const DUPLICATE: c_int = 121;
const INTERNAL_ERROR: c_int = 122;
const DEADLOCK: c_int = 149;
/// `HA_READ_KEY_EXACT`, with which the server looks for the hash of a long unique key, and that hash's least size.
const EXACT: c_int = 0;
const HASH_BYTES: usize = 8;
/// `WSREP_SERVICE_KEY_EXCLUSIVE`.
const EXCLUSIVE: c_int = 3;
/// The weights of a blank in the simple collations and in the versions of the Unicode collation algorithm.
const BLANKS: [&[u8]; 3] = [b" ", b"\x02\x09", b"\x02\x0a"];

/// `wsrep_buf_t`, and `wsrep_key_t`, whose parts are the database, the table and the value.
#[repr(C)]
struct Slice<T>(*const T, usize);
type Key = Slice<Slice<u8>>;

static INSERT: Stock<unsafe extern "C" fn(*const Handler, usize) -> c_int> = Stock::new();
static UPDATE: Stock<unsafe extern "C" fn(*const Handler, usize, usize) -> c_int> = Stock::new();
static LOOK_UP: Stock<unsafe extern "C" fn(*const Handler, usize, *const u8, c_ulong, c_int) -> c_int> = Stock::new();
static GENERATE: Stock<unsafe extern "C" fn(*const Handler) -> c_int> = Stock::new();
static APPEND: Stock<unsafe extern "C" fn(Session, *const Key, c_int, c_int) -> c_int> = Stock::new();

/// Counts the rows that appliers have inserted. The array has the count at the last one of each table, by a hash of the table.
static APPLIED_COUNT: AtomicU64 = AtomicU64::new(0);
static LAST_APPLIED: [AtomicU64; 1021] = [const { AtomicU64::new(0) }; _];

thread_local! {
    static IS_WRITING_ROW: Cell<bool> = const { Cell::new(false) };
    static HAS_AUTO_INCREMENT: Cell<bool> = const { Cell::new(false) };
    /// [`APPLIED_COUNT`] at the start of this thread's statement.
    static APPLIED_BEFORE: Cell<u64> = const { Cell::new(0) };
}

/// Restores the start of the enclosing statement when it is dropped.
pub(super) struct Statement(u64);

impl Drop for Statement {
    fn drop(&mut self) {
        APPLIED_BEFORE.set(self.0);
    }
}

pub(super) fn install() -> io::Result<()> {
    // SAFETY: this runs before `main`, and the symbols have these types in handler.h and service_wsrep.h.
    unsafe {
        INSERT.wrap(c"_ZN7handler12ha_write_rowEPKh", insert)?;
        UPDATE.wrap(c"_ZN7handler13ha_update_rowEPKhS1_", update)?;
        LOOK_UP.wrap(c"_ZN7handler17ha_index_read_mapEPhPKhm16ha_rkey_function", look_up)?;
        GENERATE.wrap(c"_ZN7handler21update_auto_incrementEv", generate)?;
        APPEND.wrap(c"wsrep_thd_append_key", append)
    }
}

/// The clients of the writers' own endpoints get interleaved values, which do not conflict. All others get consecutive ones.
///
/// # Safety
/// The session must be this thread's.
pub(super) unsafe fn begin_statement(session: Session, is_ddl: bool) -> Statement {
    static SETTINGS: LazyLock<[Variable; 2]> =
        LazyLock::new(|| ["auto_increment_increment", "auto_increment_offset"].map(built_in));
    static GROUP: LazyLock<[usize; 2]> =
        LazyLock::new(|| [c"wsrep_cluster_size", c"wsrep_local_index"].map(|name| find::<c_long>(name) as usize));
    if sessions::is_of_custom_endpoint() {
        // SAFETY: the symbols and the variables have these types, and only this thread uses the session's values.
        unsafe {
            let [size, index] = GROUP.map(|address| (address as *const c_long).read_volatile());
            let numbers = if is_ddl || !(0..size).contains(&index) {
                [1, 1]
            } else {
                [size, index + 1]
            };
            for (variable, number) in SETTINGS.into_iter().zip(numbers) {
                *value(variable, session.cast()) = number;
            }
        }
    }
    Statement(APPLIED_BEFORE.replace(APPLIED_COUNT.load(SeqCst)))
}

/// Another writer's row can take a value between its generation here and its use. That is a conflict and not a duplicate, which
/// `REPLACE` or `ON DUPLICATE KEY UPDATE` would resolve by overwriting that row.
unsafe extern "C" fn insert(handler: *const Handler, row: usize) -> c_int {
    // SAFETY: the arguments are MariaDB's, and the name of the symbol encodes its type.
    unsafe {
        let error = writing_row(|| INSERT.get()(handler, row));
        if !HAS_AUTO_INCREMENT.take() {
            return error;
        }
        let (session, last_applied) = (
            (THD.current)(),
            &LAST_APPLIED[(*handler).share.addr() % LAST_APPLIED.len()],
        );
        if is_galera_applier(session) {
            last_applied.fetch_max(APPLIED_COUNT.fetch_add(1, SeqCst) + 1, SeqCst);
        } else if error == DUPLICATE
            && APPLIED_BEFORE.get() < last_applied.load(SeqCst)
            && is_certified(handler, session)
        {
            function::<unsafe extern "C" fn(Session, bool)>(c"_ZN3THD28mark_transaction_to_rollbackEb")(session, true);
            return DEADLOCK;
        }
        error
    }
}

unsafe extern "C" fn generate(handler: *const Handler) -> c_int {
    HAS_AUTO_INCREMENT.set(true);
    // SAFETY: the argument is MariaDB's.
    unsafe { GENERATE.get()(handler) }
}

unsafe extern "C" fn update(handler: *const Handler, old: usize, new: usize) -> c_int {
    // SAFETY: the arguments are MariaDB's.
    writing_row(|| unsafe { UPDATE.get()(handler, old, new) })
}

fn writing_row(write: impl FnOnce() -> c_int) -> c_int {
    let outer = IS_WRITING_ROW.replace(true);
    let error = write();
    IS_WRITING_ROW.set(outer);
    error
}

/// A lookup amid a write checks a constraint that InnoDB does not know: a long unique key or `WITHOUT OVERLAPS`. The first gets a
/// certification key for its hash, and the second one for the whole table.
unsafe extern "C" fn look_up(
    handler: *const Handler,
    row: usize,
    key: *const u8,
    columns: c_ulong,
    mode: c_int,
) -> c_int {
    // SAFETY: the arguments are MariaDB's, and Galera copies the key.
    unsafe {
        if let Some(session) = IS_WRITING_ROW
            .get()
            .then(|| (THD.current)())
            .filter(|session| is_certified(handler, *session))
        {
            let [database, table] = tables::names(handler, session).map(|name| name.to_bytes());
            let value = if mode == EXACT {
                std::slice::from_raw_parts(key, HASH_BYTES)
            } else {
                b"period"
            };
            let parts = [database, table, value].map(|part| Slice(part.as_ptr(), part.len()));
            // The deletion that has freed the value has no such key.
            (THD.forbid_parallel_apply)(session);
            if APPEND.get()(session, &Slice(parts.as_ptr(), parts.len()), 1, EXCLUSIVE) != 0 {
                return INTERNAL_ERROR;
            }
        }
        LOOK_UP.get()(handler, row, key, columns, mode)
    }
}

/// Strings that differ in trailing blanks are equal, but have different certification keys. If all writers apply such write sets in
/// order, the second one fails on all of them.
unsafe extern "C" fn append(session: Session, keys: *const Key, count: c_int, kind: c_int) -> c_int {
    // SAFETY: the arguments are MariaDB's. InnoDB passes one key at a time.
    unsafe {
        if count == 1
            && let [_, _, Slice(start, length @ 1..)] = std::slice::from_raw_parts((*keys).0, (*keys).1)
        {
            let value = std::slice::from_raw_parts(*start, *length);
            if BLANKS
                .iter()
                .any(|blank| value.windows(blank.len()).any(|part| part == *blank))
            {
                (THD.forbid_parallel_apply)(session);
            }
        }
        APPEND.get()(session, keys, count, kind)
    }
}

/// Whether the table's rows become a part of a write set of this server.
unsafe fn is_certified(handler: *const Handler, session: Session) -> bool {
    // SAFETY: the handler is open, and the session is this thread's.
    unsafe { (THD.has_own_write_set)(session) && tables::kind(handler, session) == Kind::Transactional }
}

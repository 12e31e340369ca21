//! Checks the rows that restricted sessions change in the database `mysql`, in the methods of its storage engine, Aria.
//!
//! Invariants:
//! - A statement about accounts fails when it reads a protected one, which is before it changes MariaDB's copy in memory.
//! - No account gets the administrator's name, because a password reset would give all privileges to it and to its stored programs.
//! - No data statement changes a row, through whichever view it reaches the table.
//! - No routine of a system database is dropped or altered, for example to run with its definer's privileges.
//!
//! Source: ha_maria.h, sql_acl.cc (`replace_user_table`, `handle_grant_table`), mysql_system_tables.sql of MariaDB 10.11.

use std::collections::BTreeMap;
use std::ffi::{CStr, c_char, c_int, c_uint, c_ulong};
use std::io;
use std::sync::{LazyLock, PoisonError, RwLock};

use innodb_messages::accounts::RENAMED_ADMINISTRATOR;
use mariadb_messages::accounts::{SYSTEM_ACCOUNT, WITHHELD_PRIVILEGES};

use super::schemas::is_system_database;
use super::session::Restricted;
use crate::patches::replace_method;
use crate::plugins;
use crate::symbols::function;

/// `HA_ERR_TABLE_READONLY`.
const READ_ONLY: c_int = 165;
const ACCOUNT_STATEMENTS: &[&CStr] = &[
    c"alter_user",
    c"create_role",
    c"create_user",
    c"drop_role",
    c"drop_user",
    c"grant",
    c"rename_user",
    c"revoke",
    c"revoke_all",
];
const DATA_STATEMENTS: &[&CStr] = &[
    c"delete",
    c"delete_multi",
    c"insert",
    c"insert_select",
    c"load",
    c"replace",
    c"replace_select",
    c"update",
    c"update_multi",
];
/// Where a table's `.frm` file has the length of its rows.
const ROW_LENGTH_AT: usize = 16;
const HOST_BYTES: usize = 3 * 255;
const USER_BYTES: usize = 3 * 128;
const DATABASE_BYTES: usize = 3 * 64;

/// The address of an `ha_maria`.
type Handler = usize;

/// A row of `mysql.global_priv` in memory.
#[repr(C, packed)]
struct AccountRow {
    host: [u8; HOST_BYTES],
    user: [u8; USER_BYTES],
    json_bytes: u32,
    json: *const u8,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Table {
    Accounts,
    /// `RENAME USER` and `DROP USER` change the table of this name before they read the account.
    Memberships(&'static str),
    /// With the global privilege `ALTER ROUTINE`, MariaDB does not consult the check of a routine's database.
    Routines,
    Other,
}

struct Aria {
    open: unsafe extern "C" fn(Handler, *const c_char, c_int, c_uint) -> c_int,
    close: unsafe extern "C" fn(Handler) -> c_int,
    read: unsafe extern "C" fn(Handler, *mut u8, c_uint, *const u8, c_ulong, c_int) -> c_int,
    insert: unsafe extern "C" fn(Handler, *const u8) -> c_int,
    update: unsafe extern "C" fn(Handler, *const u8, *const u8) -> c_int,
    delete: unsafe extern "C" fn(Handler, *const u8) -> c_int,
}

// SAFETY: the names of the symbols encode these types.
static STOCK: LazyLock<Aria> = LazyLock::new(|| unsafe {
    Aria {
        open: function(c"_ZN8ha_maria4openEPKcij"),
        close: function(c"_ZN8ha_maria5closeEv"),
        read: function(c"_ZN8ha_maria18index_read_idx_mapEPhjPKhm16ha_rkey_function"),
        insert: function(c"_ZN8ha_maria9write_rowEPKh"),
        update: function(c"_ZN8ha_maria10update_rowEPKhS1_"),
        delete: function(c"_ZN8ha_maria10delete_rowEPKh"),
    }
});
/// The open tables of `mysql`, without the logs and the statistics, which the server writes during users' statements.
static OPEN: RwLock<BTreeMap<Handler, Table>> = RwLock::new(BTreeMap::new());

pub(super) fn install() -> io::Result<()> {
    let methods: [(*const (), *const ()); 6] = [
        (STOCK.open as _, open as _),
        (STOCK.close as _, close as _),
        (STOCK.read as _, read as _),
        (STOCK.insert as _, insert as _),
        (STOCK.update as _, update as _),
        (STOCK.delete as _, delete as _),
    ];
    // SAFETY: this runs before `main`, and the functions of each pair have the same type.
    methods
        .into_iter()
        .try_for_each(|(stock, ours)| unsafe { replace_method(c"_ZTV8ha_maria", stock, ours) })
}

unsafe extern "C" fn open(handler: Handler, path: *const c_char, mode: c_int, options: c_uint) -> c_int {
    // SAFETY: the arguments are MariaDB's.
    let (error, path) = unsafe {
        (
            (STOCK.open)(handler, path, mode, options),
            CStr::from_ptr(path).to_bytes(),
        )
    };
    let name = path
        .strip_prefix(b"./mysql/")
        .filter(|name| !name.ends_with(b"_log") && !name.ends_with(b"_stats"));
    if let (0, Some(name)) = (error, name) {
        let table = match name {
            b"global_priv" => Table::Accounts,
            b"proc" => Table::Routines,
            b"roles_mapping" => Table::Memberships("roles_mapping"),
            b"proxies_priv" => Table::Memberships("proxies_priv"),
            _ => Table::Other,
        };
        OPEN.write()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(handler, table);
    }
    error
}

unsafe extern "C" fn close(handler: Handler) -> c_int {
    OPEN.write().unwrap_or_else(PoisonError::into_inner).remove(&handler);
    // SAFETY: the argument is MariaDB's.
    unsafe { (STOCK.close)(handler) }
}

unsafe extern "C" fn read(
    handler: Handler,
    row: *mut u8,
    index: c_uint,
    key: *const u8,
    parts: c_ulong,
    mode: c_int,
) -> c_int {
    // SAFETY: the arguments are MariaDB's. Statements about accounts read all columns.
    unsafe {
        let error = (STOCK.read)(handler, row, index, key, parts, mode);
        if error == 0
            && table_of(handler) == Some(Table::Accounts)
            && let Some(session) = Restricted::current()
            && session.runs(ACCOUNT_STATEMENTS)
            && is_protected(&session, row)
        {
            session.report_refusal();
            return READ_ONLY;
        }
        error
    }
}

unsafe extern "C" fn insert(handler: Handler, row: *const u8) -> c_int {
    // SAFETY: the arguments are MariaDB's.
    match unsafe { refusal(handler, row).unwrap_or_else(|| (STOCK.insert)(handler, row)) } {
        0 => 0,
        // After a refused read, `GRANT` takes the account for a new one, and would ignore the duplicate key.
        _ if table_of(handler) == Some(Table::Accounts) && Restricted::current().is_some() => READ_ONLY,
        error => error,
    }
}

unsafe extern "C" fn update(handler: Handler, old: *const u8, new: *const u8) -> c_int {
    // The JSON of an old account may have been overwritten, and `read` has checked it.
    let is_membership = matches!(table_of(handler), Some(Table::Memberships(_)));
    // SAFETY: the arguments are MariaDB's.
    unsafe {
        refusal(handler, if is_membership { old } else { new }).unwrap_or_else(|| (STOCK.update)(handler, old, new))
    }
}

unsafe extern "C" fn delete(handler: Handler, row: *const u8) -> c_int {
    // SAFETY: the arguments are MariaDB's.
    unsafe { refusal(handler, row).unwrap_or_else(|| (STOCK.delete)(handler, row)) }
}

fn table_of(handler: Handler) -> Option<Table> {
    OPEN.read()
        .unwrap_or_else(PoisonError::into_inner)
        .get(&handler)
        .copied()
}

/// The error for a row that this thread's session may not write.
///
/// # Safety
/// The row must be one of the handler's table.
unsafe fn refusal(handler: Handler, row: *const u8) -> Option<c_int> {
    let (table, session) = (table_of(handler)?, Restricted::current()?);
    // SAFETY: see above. Only data statements leave columns unread.
    let is_refused = session.runs(DATA_STATEMENTS)
        || unsafe {
            match table {
                Table::Accounts => is_protected(&session, row),
                Table::Memberships(name) => {
                    session.runs(&[c"rename_user", c"drop_user"]) && has_reserved_user(&session, name, row)
                }
                Table::Routines => is_system_routine(row),
                Table::Other => false,
            }
        };
    is_refused.then(|| {
        session.report_refusal();
        READ_ONLY
    })
}

/// Whether the account has a reserved name, or a withheld privilege that the session lacks. If the table has another definition than
/// that of MariaDB 10.11, every account is protected.
///
/// # Safety
/// The row must be a complete one of `mysql.global_priv`.
unsafe fn is_protected(session: &Restricted, row: *const u8) -> bool {
    // SAFETY: see above.
    row_bytes("global_priv") != Some(size_of::<AccountRow>())
        || unsafe {
            let account = &*row.cast::<AccountRow>();
            has_reserved_user(session, "global_priv", row)
                || session.lacks_any(privileges(plugins::bytes(account.json, account.json_bytes)) & WITHHELD_PRIVILEGES)
        }
}

/// # Safety
/// The row must be one of this table, whose first columns are a host and a user.
unsafe fn has_reserved_user(session: &Restricted, table: &str, row: *const u8) -> bool {
    if row_bytes(table) < Some(HOST_BYTES + USER_BYTES) {
        return true;
    }
    // SAFETY: the row is long enough. If it begins with a byte of flags, a blank of the host precedes the user.
    let user = unsafe { std::slice::from_raw_parts(row.add(HOST_BYTES), USER_BYTES) }.trim_ascii();
    // In memory, a name ends at its first zero byte.
    user.contains(&0)
        || [session.administrator, RENAMED_ADMINISTRATOR, SYSTEM_ACCOUNT]
            .map(str::as_bytes)
            .contains(&user)
}

/// # Safety
/// The row must be one of `mysql.proc`, which begins with a byte of flags and the database.
unsafe fn is_system_routine(row: *const u8) -> bool {
    // SAFETY: the row is long enough.
    let database = || unsafe { std::slice::from_raw_parts(row.add(1), DATABASE_BYTES) };
    row_bytes("proc") <= Some(DATABASE_BYTES) || is_system_database(database().trim_ascii_end())
}

fn row_bytes(table: &str) -> Option<usize> {
    let definition = std::fs::read(format!("./mysql/{table}.frm")).ok()?;
    Some(u16::from_le_bytes(*definition.get(ROW_LENGTH_AT..)?.first_chunk()?).into())
}

/// An account that cannot be decoded counts as having all privileges.
fn privileges(json: &[u8]) -> u64 {
    let account = serde_json::from_slice::<serde_json::Value>(json).ok();
    account
        .and_then(|account| account.get("access").map_or(Some(0), serde_json::Value::as_u64))
        .unwrap_or(u64::MAX)
}

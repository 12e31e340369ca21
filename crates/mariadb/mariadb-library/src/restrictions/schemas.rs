//! Makes the databases `mysql` and `sys` read-only for restricted sessions, by the check that protects `performance_schema`.
//!
//! That also refuses plugins and loadable functions, which need `INSERT` on `mysql`. MariaDB's registry of such checks has no free place,
//! so the function that consults it is replaced.
//!
//! Source: sql_acl.h (`ACL_internal_schema_access`), sql_parse.cc (`check_access`), privilege.h of MariaDB 10.11.

use std::ffi::{CStr, c_char, c_int, c_void};
use std::io;
use std::sync::LazyLock;

use super::session::Restricted;
use crate::patches;
use crate::symbols::function;

/// `ACL_INTERNAL_ACCESS_DENIED`.
const DENIED: c_int = 1;
/// `ACL_INTERNAL_ACCESS_CHECK_GRANT`.
const CHECK_GRANTS: c_int = 2;
const UPDATE: u64 = 1 << 2;
/// `INSERT`, `UPDATE`, `DELETE`, `CREATE`, `DROP`; `INDEX`, `ALTER`; `CREATE VIEW`; `CREATE ROUTINE`, `ALTER ROUTINE`; `DELETE HISTORY`.
const WRITES: u64 = 0b11111 << 1 | 0b11 << 12 | 1 << 21 | 0b11 << 23 | 1 << 29;

/// The virtual methods of `ACL_internal_schema_access`.
#[repr(C)]
struct Methods {
    destructors: [usize; 2],
    check: extern "C" fn(*const c_void, u64, *mut u64) -> c_int,
    table_check: extern "C" fn(*const c_void, *const c_char) -> *const c_void,
}

/// An object of that class.
static READ_ONLY: &Methods = &Methods {
    destructors: [0; 2],
    check,
    table_check,
};
static REGISTERED: LazyLock<unsafe extern "C" fn(*const c_char) -> *const c_void> =
    // SAFETY: the symbol has this type in sql_acl.h.
    LazyLock::new(|| unsafe { function(c"_ZN28ACL_internal_schema_registry6lookupEPKc") });

pub(super) fn install() -> io::Result<()> {
    LazyLock::force(&REGISTERED);
    // SAFETY: this runs before `main`. The original only caches what the registry answers.
    unsafe {
        patches::replace_function(
            c"_Z24get_cached_schema_accessP22st_grant_internal_infoPKc",
            schema_check as _,
        )
    }
}

pub(super) fn is_system_database(name: &[u8]) -> bool {
    name.eq_ignore_ascii_case(b"mysql") || name.eq_ignore_ascii_case(b"sys")
}

unsafe extern "C" fn schema_check(_cache: *mut c_void, schema: *const c_char) -> *const c_void {
    // SAFETY: MariaDB passes a C string.
    unsafe {
        let name = CStr::from_ptr(schema).to_bytes();
        match is_system_database(name) {
            true => (&raw const READ_ONLY).cast(),
            false => REGISTERED(schema),
        }
    }
}

extern "C" fn check(_: *const c_void, wanted: u64, _granted: *mut u64) -> c_int {
    let is_denied = wanted & WRITES != 0
        && Restricted::current().is_some_and(|session| wanted != UPDATE || !manages_account(&session));
    if is_denied { DENIED } else { CHECK_GRANTS }
}

/// These statements need `UPDATE` on `mysql`, and `grant_tables` checks their accounts. `SET PASSWORD FOR` stays refused, because it
/// changes the password in memory before it reads the account's row.
fn manages_account(session: &Restricted) -> bool {
    let statement = session.statement().to_ascii_lowercase();
    let sets_default_role =
        statement.split_whitespace().take(3).eq(["set", "default", "role"]) && !statement.contains("password");
    session.runs(&[c"grant"]) || (session.runs(&[c"set_option"]) && sets_default_role)
}

extern "C" fn table_check(_: *const c_void, _table: *const c_char) -> *const c_void {
    std::ptr::null()
}

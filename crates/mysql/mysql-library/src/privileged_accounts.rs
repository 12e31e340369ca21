//! In a cluster with a restricted master user, an account is protected like one with `SYSTEM_USER` from every session that lacks one of
//! its administrative privileges. Those of its roles count, active or not.
//!
//! MySQL consults one function before it changes an account, grants it as a role or makes it a definer.
//!
//! Invariant: in any other cluster, the hook passes its call on unchanged.
//!
//! Source: sql_security_ctx.cc (`can_operate_with`, `fetch_global_grant`), auth_acls.h of MySQL 8.4.

use std::ffi::{CStr, CString, c_char, c_int, c_uint, c_void};
use std::io;
use std::ptr::null_mut;
use std::sync::LazyLock;

use innodb_library::patches::Stock;
use innodb_library::symbols::function;
use innodb_messages::accounts::{ADMINISTRATOR, RENAMED_ADMINISTRATOR, RESERVATION_PREFIX};

use crate::thd::{Context, Session, raise, session};

/// `ER_SPECIFIC_ACCESS_DENIED_ERROR`.
const PRIVILEGE_NEEDED: c_uint = 1227;
const SYSTEM_USER: &str = "SYSTEM_USER";
/// `SHUTDOWN`, `FILE`, `SUPER` and `CREATE TABLESPACE`.
const STATIC_PRIVILEGES: [u32; 4] = [1 << 7, 1 << 9, 1 << 15, 1 << 28];
/// The dynamic privileges that a restricted master user lacks.
const DYNAMIC_PRIVILEGES: &str = "ALLOW_NONEXISTENT_DEFINER AUDIT_ABORT_EXEMPT AUDIT_ADMIN AUTHENTICATION_POLICY_ADMIN BACKUP_ADMIN \
    BINLOG_ADMIN BINLOG_ENCRYPTION_ADMIN CLONE_ADMIN ENCRYPTION_KEY_ADMIN GROUP_REPLICATION_ADMIN INNODB_REDO_LOG_ARCHIVE \
    INNODB_REDO_LOG_ENABLE PASSWORDLESS_USER_ADMIN PERSIST_RO_VARIABLES_ADMIN REPLICATION_APPLIER REPLICATION_SLAVE_ADMIN \
    RESOURCE_GROUP_ADMIN SENSITIVE_VARIABLES_OBSERVER SERVICE_CONNECTION_ADMIN SESSION_VARIABLES_ADMIN SYSTEM_USER \
    SYSTEM_VARIABLES_ADMIN TABLE_ENCRYPTION_ADMIN";
/// `INSERT`, `UPDATE`, `DELETE`, `CREATE`, `DROP` and `ALTER`, with which an account could rewrite the grant tables.
const WRITES: u32 = 0b11_1110 | 1 << 13;
const READ_LOCK: c_int = 1;

/// A `std::string` that the server only reads.
#[repr(C)]
struct CppString {
    text: *const c_char,
    length: usize,
    capacity: [usize; 2],
}

/// A `std::pair<bool, bool>`.
#[repr(C)]
struct Grant {
    is_granted: bool,
    has_grant_option: bool,
}

/// An `Auth_id`.
type AccountName = *const c_void;
/// Room for an `Acl_cache_lock_guard`.
type Guard = [usize; 8];
type Name = *const c_char;

struct Server {
    user: unsafe extern "C" fn(AccountName) -> *const CppString,
    host: unsafe extern "C" fn(AccountName) -> *const CppString,
    new_guard: unsafe extern "C" fn(&mut Guard, Session, c_int),
    lock: unsafe extern "C" fn(&mut Guard, bool) -> bool,
    unlock: unsafe extern "C" fn(&mut Guard),
    find_account: unsafe extern "C" fn(Name, Name, bool) -> *const c_void,
    new_context: unsafe extern "C" fn(&mut Context) -> bool,
    free_context: unsafe extern "C" fn(Context) -> bool,
    log_in: unsafe extern "C" fn(Session, Context, Name, Name, Name, Name) -> bool,
    activate_roles: unsafe extern "C" fn(*const c_void, Context),
    apply_roles: unsafe extern "C" fn(Context),
    has_static: unsafe extern "C" fn(Context, u32, &CppString, bool) -> bool,
    has_dynamic: unsafe extern "C" fn(Context, *const u8, usize) -> Grant,
    on_database: unsafe extern "C" fn(Context, Session, Name, usize, bool) -> u32,
}

// SAFETY: the names of the symbols encode their arguments.
static SERVER: LazyLock<Server> = LazyLock::new(|| unsafe {
    Server {
        user: function(c"_ZNK7Auth_id4userB5cxx11Ev"),
        host: function(c"_ZNK7Auth_id4hostB5cxx11Ev"),
        new_guard: function(c"_ZN20Acl_cache_lock_guardC1EP3THD19Acl_cache_lock_mode"),
        lock: function(c"_ZN20Acl_cache_lock_guard4lockEb"),
        unlock: function(c"_ZN20Acl_cache_lock_guard6unlockEv"),
        find_account: function(c"_Z13find_acl_userPKcS0_b"),
        new_context: function(c"_Z23security_context_createPP16Security_context"),
        free_context: function(c"_Z24security_context_destroyP16Security_context"),
        log_in: function(c"_Z11acl_getrootP3THDP16Security_contextPKcS4_S4_S4_"),
        activate_roles: function(c"_Z26activate_all_granted_rolesPK8ACL_USERP16Security_context"),
        apply_roles: function(c"_ZN16Security_context20checkout_access_mapsEv"),
        has_static: function(
            c"_ZN16Security_context12check_accessEjRKNSt7__cxx1112basic_stringIcSt11char_traitsIcESaIcEEEb",
        ),
        has_dynamic: function(c"_ZN16Security_context16has_global_grantEPKcm"),
        on_database: function(c"_ZNK16Security_context21check_db_level_accessEP3THDPKcmb"),
    }
});

static IS_REFUSED: Stock<unsafe extern "C" fn(Context, AccountName, &CppString, bool, bool, bool) -> bool> =
    Stock::new();

/// Must run before MySQL's `main`.
pub(crate) fn install() -> io::Result<()> {
    const NAME: &CStr =
        c"_ZN16Security_context16can_operate_withERK7Auth_idRKNSt7__cxx1112basic_stringIcSt11char_traitsIcESaIcEEEbbb";
    LazyLock::force(&SERVER);
    // SAFETY: the process has one thread, and the name of the symbol encodes its arguments.
    unsafe { IS_REFUSED.wrap(NAME, is_refused) }
}

unsafe extern "C" fn is_refused(
    own: Context,
    account: AccountName,
    privilege: &CppString,
    counts_roles: bool,
    may_be_missing: bool,
    raises: bool,
) -> bool {
    // SAFETY: the arguments are MySQL's, and `own` belongs to this thread.
    unsafe {
        if IS_REFUSED.get()(own, account, privilege, counts_roles, may_be_missing, raises) {
            return true;
        }
        let is_protected = CStr::from_ptr(privilege.text).to_bytes() == SYSTEM_USER.as_bytes()
            && !has_dynamic(own, SYSTEM_USER)
            && has_restricted_master_user()
            && session().is_some_and(|session| outranks(session, account, own));
        if is_protected && raises {
            raise(
                PRIVILEGE_NEEDED,
                "Access denied; you need the SYSTEM_USER privilege, because that account has privileges that you lack",
            );
        }
        is_protected
    }
}

/// In doubt the restrictions apply.
fn has_restricted_master_user() -> bool {
    [ADMINISTRATOR, RENAMED_ADMINISTRATOR].into_iter().any(|name| {
        let path = CString::new(format!("./mysql/{RESERVATION_PREFIX}{name}.ibd")).expect("the path has no zero byte");
        // SAFETY: the path is a C string. The call goes through this library's `access`, which fetches the name from the volume.
        let exists = unsafe { libc::access(path.as_ptr(), libc::F_OK) } == 0;
        exists || io::Error::last_os_error().kind() != io::ErrorKind::NotFound
    })
}

/// Whether the account has an administrative privilege that `own` lacks. In doubt it has.
///
/// # Safety
/// The session and `own` must be this thread's, and the name MySQL's.
unsafe fn outranks(session: Session, account: AccountName, own: Context) -> bool {
    let (mut guard, mut other) = (Guard::default(), null_mut());
    // SAFETY: see above. The account is used under the lock, which a thread may take repeatedly.
    unsafe {
        let (user, host) = ((*(SERVER.user)(account)).text, (*(SERVER.host)(account)).text);
        (SERVER.new_guard)(&mut guard, session, READ_LOCK);
        if !(SERVER.lock)(&mut guard, false) {
            return true;
        }
        let found = (SERVER.find_account)(host, user, true);
        let outranks = !found.is_null()
            && ((SERVER.new_context)(&mut other)
                || (SERVER.log_in)(session, other, user, host, host, c"".as_ptr())
                || {
                    (SERVER.activate_roles)(found, other);
                    (SERVER.apply_roles)(other);
                    has_more(session, other, own)
                });
        (SERVER.free_context)(other);
        (SERVER.unlock)(&mut guard);
        outranks
    }
}

/// # Safety
/// The session and both contexts must be this thread's.
unsafe fn has_more(session: Session, other: Context, own: Context) -> bool {
    let [everywhere, grant_tables] = [c"", c"mysql"].map(|name| CppString {
        text: name.as_ptr(),
        length: name.count_bytes(),
        capacity: [name.count_bytes(), 0],
    });
    // SAFETY: see above.
    let privileges = |context| unsafe {
        let writes_grants = (SERVER.has_static)(context, WRITES, &grant_tables, true)
            || (SERVER.on_database)(context, session, grant_tables.text, grant_tables.length, false) & WRITES != 0;
        let fixed = STATIC_PRIVILEGES.map(|privilege| (SERVER.has_static)(context, privilege, &everywhere, false));
        let dynamic = DYNAMIC_PRIVILEGES
            .split(' ')
            .map(move |name| has_dynamic(context, name));
        dynamic.chain(fixed).chain([writes_grants])
    };
    privileges(other).zip(privileges(own)).any(|(other, own)| other && !own)
}

/// # Safety
/// The context must be this thread's.
unsafe fn has_dynamic(context: Context, privilege: &str) -> bool {
    // SAFETY: see above.
    unsafe { (SERVER.has_dynamic)(context, privilege.as_ptr(), privilege.len()) }.is_granted
}

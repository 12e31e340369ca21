//! The privileges and the statement of this thread's session.

use std::ffi::{CStr, CString, c_int, c_uint, c_ulong, c_void};
use std::io;
use std::sync::LazyLock;

use innodb_messages::Role;
use innodb_messages::accounts::{ADMINISTRATOR, RENAMED_ADMINISTRATOR, RESERVATION_PREFIX};
use mariadb_messages::accounts::SUPER;

use crate::symbols::function;
use crate::thd::command_number;

/// `ER_SPECIFIC_ACCESS_DENIED_ERROR`, whose message takes the name of a privilege.
const PRIVILEGE_NEEDED: c_uint = 1227;

struct Server {
    current_session: unsafe extern "C" fn() -> *mut c_void,
    lacks_privilege: unsafe extern "C" fn(*mut c_void, u64, bool) -> bool,
    command: unsafe extern "C" fn(*mut c_void) -> c_int,
    query: unsafe extern "C" fn(*mut c_void) -> *const libc::iovec,
    raise: unsafe extern "C" fn(c_uint, c_ulong, ...),
}

// SAFETY: the symbols have these types in sql_class.h, sql_parse.h and my_sys.h of MariaDB 10.11. `LEX_STRING` is laid out like `iovec`.
static SERVER: LazyLock<Server> = LazyLock::new(|| unsafe {
    Server {
        current_session: function(c"_current_thd"),
        lacks_privilege: function(c"_Z19check_global_accessP3THD11privilege_tb"),
        command: function(c"thd_sql_command"),
        query: function(c"thd_query_string"),
        raise: function(c"my_error"),
    }
});

/// A session without `SUPER`, in a cluster that has a restricted master user. Within a stored program, the definer's privileges count.
pub(super) struct Restricted {
    session: *mut c_void,
    pub(super) administrator: &'static str,
}

/// Looks up the server's symbols, so that a MariaDB that lacks one is refused at its start.
pub(super) fn install() {
    LazyLock::force(&SERVER);
}

impl Restricted {
    /// This thread's session, if it is restricted.
    pub(super) fn current() -> Option<Restricted> {
        // The upgrade expects other errors from the views that it tries to update with their definer's privileges.
        crate::setup::role().filter(|role| *role != Role::Upgrader)?;
        // SAFETY: the session is this thread's own.
        let session = unsafe {
            Some((SERVER.current_session)())
                .filter(|session| !session.is_null() && (SERVER.lacks_privilege)(*session, SUPER, true))?
        };
        let administrator = [RENAMED_ADMINISTRATOR, ADMINISTRATOR]
            .into_iter()
            .find(|name| is_reserved(name))?;
        Some(Restricted { session, administrator })
    }

    /// Whether it lacks any of these global privileges.
    pub(super) fn lacks_any(&self, privileges: u64) -> bool {
        let mut single = (0..u64::BITS)
            .map(|bit| 1 << bit)
            .filter(|privilege| privileges & privilege != 0);
        // SAFETY: the session is this thread's own.
        single.any(|privilege| unsafe { (SERVER.lacks_privilege)(self.session, privilege, true) })
    }

    /// Whether its statement is of one of these kinds, which are named as in `SHOW STATUS LIKE 'Com%'`.
    pub(super) fn runs(&self, kinds: &[&CStr]) -> bool {
        // SAFETY: the session is this thread's own.
        let own = unsafe { (SERVER.command)(self.session) };
        kinds.iter().any(|kind| command_number(kind) == own)
    }

    /// The text of its statement.
    pub(super) fn statement(&self) -> String {
        // SAFETY: the session is this thread's own.
        unsafe { statement_of(self.session) }
    }

    /// Sets the statement's error. The caller must also make it fail.
    pub(super) fn report_refusal(&self) {
        // SAFETY: the message takes one string.
        unsafe { (SERVER.raise)(PRIVILEGE_NEEDED, 0, c"SUPER".as_ptr()) }
    }
}

/// The answer comes from the data directory, so it is right before the first event runs. In doubt the restrictions apply.
fn is_reserved(account: &str) -> bool {
    let path = CString::new(format!("./mysql/{RESERVATION_PREFIX}{account}.frm")).expect("the path has no zero byte");
    // SAFETY: the path is a C string. The call goes through this library's `access`, which fetches the name from the volume.
    let exists = unsafe { libc::access(path.as_ptr(), libc::F_OK) } == 0;
    exists || io::Error::last_os_error().kind() != io::ErrorKind::NotFound
}

/// The text of a session's statement.
///
/// # Safety
/// The session must be this thread's.
pub(crate) unsafe fn statement_of(session: *mut c_void) -> String {
    // SAFETY: only this thread changes the session's statement.
    unsafe {
        let text = &*(SERVER.query)(session);
        String::from_utf8_lossy(crate::plugins::bytes(text.iov_base.cast(), text.iov_len as c_uint)).into_owned()
    }
}

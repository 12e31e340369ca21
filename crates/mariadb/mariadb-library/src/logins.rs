//! What the checks of logins and of output need to know about MariaDB's sessions.
//!
//! Source: viosocket.c (`vio_write`), sql_acl.cc (`acl_authenticate`), sql_connect.cc (`thd_is_connection_alive`),
//! include/mysql/plugin_auth_common.h, client.c (`mpvio_info`) of MariaDB 10.11.

use std::ffi::{c_char, c_int, c_void};
use std::mem::transmute;

use innodb_library::logins::{self, Sessions};
use rustix::io::Result;

use crate::plugins::Connection;
use crate::symbols::find;
use crate::{audit, commits};

struct MariaDb;

impl Sessions for MariaDb {
    fn user() -> Option<Vec<u8>> {
        session_has_account().then(|| audit::session_text(c"thd_user_name").into_bytes())
    }

    fn note_refusal(reason: &'static str) {
        audit::REFUSAL.set(Some(reason));
    }

    fn before_reply() {
        commits::before_output();
    }
}

/// See [`logins::before_plaintext`].
pub(crate) fn before_plaintext(socket: c_int) -> Result<()> {
    logins::before_plaintext::<MariaDb>(socket)
}

/// See [`logins::before_output`].
pub(crate) fn before_output(handle: c_int) -> Result<()> {
    logins::before_output::<MariaDb>(handle)
}

/// Whether a DB proxy admits this user, for an authentication plugin, which also sees `COM_CHANGE_USER`.
///
/// # Safety
/// `connection` must belong to this thread's login.
pub(crate) unsafe fn admit_on(connection: *mut Connection, user: &[u8]) -> bool {
    // `MYSQL_PLUGIN_VIO_INFO` begins with the protocol and the socket.
    let mut info: [c_int; 8] = [-1; 8];
    // SAFETY: see above. The array is larger than that structure.
    unsafe { ((*connection).describe)(connection, info.as_mut_ptr()) };
    logins::admit::<MariaDb>(info[1], user)
}

/// Whether this thread's session has passed authentication, which gives it the user and host of an account.
fn session_has_account() -> bool {
    type AccountPart = unsafe extern "C" fn(*mut c_void, *mut usize) -> *const c_char;
    // SAFETY: the symbols have these types in mysqld.h and sql_class.h, and the session is this thread's own.
    unsafe {
        let session = transmute::<*mut c_void, extern "C" fn() -> *mut c_void>(find(c"_current_thd"))();
        let is_set = |name| {
            let mut length = 0;
            transmute::<*mut c_void, AccountPart>(find(name))(session, &raw mut length);
            length != 0
        };
        !session.is_null() && (is_set(c"thd_priv_user") || is_set(c"thd_priv_host"))
    }
}

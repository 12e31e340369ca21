//! `AWSAuthenticationPlugin`: the client sends an IAM token as its password, and the instance process verifies it.
//!
//! Invariant: a client without TLS is never asked for its token.
//!
//! Source: sql_acl.cc (`server_mpvio_read_packet`), mysqld.cc (`status_vars`, `show_ssl_get_version`) of MariaDB 10.11.

use std::ffi::{CStr, c_char, c_int, c_void};
use std::ptr::null;

use innodb_library::{audit, iam, logins};
use login_messages::TokenLogin;

use crate::plugins::{
    self, ACCEPTED, Authentication, Connection, LoginInfo, Plugin, REFUSED, Show, StatusVariable, bytes, is_named,
};
use crate::symbols::find;

pub(crate) const PLUGIN: Plugin = Plugin::new(
    plugins::AUTHENTICATION,
    &Authentication {
        interface_version: 0x0202,
        client_plugin: c"mysql_clear_password".as_ptr(),
        authenticate,
        hash_functions: [0; 2],
    },
    c"AWSAuthenticationPlugin",
    c"IAM database authentication",
);
/// `PASSWORD_USED_YES`.
const PASSWORD_USED: c_int = 1;
/// `SHOW_OPT_SESSION`.
const SESSION_SCOPE: c_int = 1;
/// `SHOW_VAR_FUNC_BUFF_SIZE`, in words.
const STATUS_BUFFER_WORDS: usize = 256;

unsafe extern "C" fn authenticate(connection: *mut Connection, info: *mut LoginInfo) -> c_int {
    audit::METHOD.set(Some("iam"));
    // SAFETY: MariaDB passes this thread's login. A packet is valid until the next read.
    let login = unsafe {
        (*info).password_used = PASSWORD_USED;
        let mut password = None;
        if has_tls((*info).session) {
            let mut packet = null();
            let Ok(count) = ((*connection).read_packet)(connection, &raw mut packet).try_into() else {
                return REFUSED;
            };
            password = Some(bytes(packet, count));
        }
        let info = &*info;
        if !logins::admit(Connection::socket(connection), user_name(info)) {
            return REFUSED;
        }
        TokenLogin::new(user_name(info), bytes(info.client, info.client_bytes), password)
    };
    if iam::verify_token(login) { ACCEPTED } else { REFUSED }
}

/// MariaDB gives a plugin the name with the first packet. A client that is refused before that has it only in its session.
///
/// # Safety
/// `info` must be this thread's login.
unsafe fn user_name(info: &LoginInfo) -> &[u8] {
    type UserName = unsafe extern "C" fn(*mut c_void) -> *const c_char;
    // SAFETY: the symbol has this type in sql_class.cc, and returns null or a C string of the session.
    unsafe {
        if !info.user.is_null() {
            return bytes(info.user, info.user_bytes);
        }
        let name = std::mem::transmute::<*mut c_void, UserName>(find(c"thd_user_name"))(info.session);
        if name.is_null() {
            &[]
        } else {
            CStr::from_ptr(name).to_bytes()
        }
    }
}

/// Evaluates the status variable `Ssl_version`, because the plugin interface does not tell whether a connection has TLS.
///
/// # Safety
/// `session` must be this thread's.
unsafe fn has_tls(session: *mut c_void) -> bool {
    let list = find::<StatusVariable>(c"status_vars");
    // SAFETY: the list ends with a variable without a name. The value of this one is a function, which stores a C string in its place.
    unsafe {
        let mut variables = (0..)
            .map(|index| *list.add(index))
            .take_while(|variable| !variable.name.is_null());
        let Some(mut version) = variables.find(|variable| is_named(variable.name, c"Ssl_version")) else {
            return false;
        };
        let show = std::mem::transmute::<*const c_char, Show>(std::mem::replace(&mut version.value, c"".as_ptr()));
        let mut buffer = [0; STATUS_BUFFER_WORDS];
        show(session, &raw mut version, buffer.as_mut_ptr(), null(), SESSION_SCOPE);
        *version.value != 0
    }
}

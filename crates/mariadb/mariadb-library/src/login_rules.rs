//! The users whom the endpoint of a DB proxy admits, for each of its clients.
//!
//! Source: include/mysql/plugin_auth_common.h, client.c (`mpvio_info`) of MariaDB 10.11.

use std::collections::BTreeMap;
use std::ffi::c_int;
use std::io::{self, Read};
use std::sync::Mutex;

use login_messages::LoginRules;

use crate::audit;
use crate::handles::Handle;
use crate::instance::locked;
use crate::plugins::Connection;

/// By the clients' sockets. An entry stays until another client of an endpoint gets the descriptor.
static RULES: Mutex<BTreeMap<c_int, LoginRules>> = Mutex::new(BTreeMap::new());

/// Reads what follows [`mariadb_messages::socket::LOGIN_RULES`].
pub(crate) fn read(mut line: impl Read) -> io::Result<LoginRules> {
    let (mut length, mut text) = ([0; 4], String::new());
    line.read_exact(&mut length)?;
    line.take(u32::from_le_bytes(length).into()).read_to_string(&mut text)?;
    Ok(LoginRules::decode(&text))
}

/// MariaDB is about to get this socket.
pub(crate) fn set(socket: c_int, rules: Option<LoginRules>) {
    match rules {
        Some(rules) => locked(&RULES).insert(socket, rules),
        None => locked(&RULES).remove(&socket),
    };
}

/// Whether this user may log in on this socket.
pub(crate) fn admit(socket: c_int, user: &[u8]) -> bool {
    let is_of_endpoint = matches!(Handle::of(socket), Some(Handle::Client(..)));
    let is_refused = is_of_endpoint && locked(&RULES).get(&socket).is_some_and(|rules| !rules.admits(user));
    if is_refused {
        audit::REFUSAL.set(Some("the DB proxy has no secret for this user"));
    }
    !is_refused
}

/// The same for an authentication plugin, which also sees `COM_CHANGE_USER`.
///
/// # Safety
/// `connection` must belong to this thread's login.
pub(crate) unsafe fn admit_on(connection: *mut Connection, user: &[u8]) -> bool {
    // `MYSQL_PLUGIN_VIO_INFO` begins with the protocol and the socket.
    let mut info: [c_int; 8] = [-1; 8];
    // SAFETY: see above. The array is larger than that structure.
    unsafe { ((*connection).describe)(connection, info.as_mut_ptr()) };
    admit(info[1], user)
}

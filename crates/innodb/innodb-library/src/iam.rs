//! IAM authentication: the client sends a token as its password, and the instance process verifies it.

use std::io;

use login_messages::{Request, TokenLogin};

use crate::instance::instance;
use crate::{calls, sessions};

/// Whether the instance process accepts an IAM token, or the session has come from another server. If that process does not answer,
/// the client is refused.
pub fn verify_token(login: TokenLogin) -> bool {
    let socket = instance().map(|instance| instance.folder.join(login_messages::SOCKET));
    // A token is checked only at the first login, because it expires long before its session.
    let verified = match sessions::is_resuming() {
        true => Ok(false),
        false => (socket.ok_or(io::ErrorKind::NotConnected.into()))
            .and_then(|socket| login_messages::ask(&socket, &Request::VerifyToken(login))),
    };
    let complain = |error: &io::Error| {
        calls::complain(format_args!(
            "could not ask the instance process about IAM authentication: {error}"
        ))
    };
    verified
        .inspect_err(complain)
        .is_ok_and(|is_valid| sessions::admits("iam", &[], is_valid))
}

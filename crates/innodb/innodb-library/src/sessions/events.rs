//! What a server's hooks tell the session of their thread, and ask it. Without such a session they do nothing.

use innodb_session::{Account, PinReason, Session};
use session_codec::record::{Cipher, Suite};

use super::channel::SocketChannel;
use super::client::{ASSIGNED, Client, FINGERPRINT};
use super::openssl::Evp;
use crate::commits::dependencies;
use crate::{audit, read_only};

fn with_session<R>(action: impl FnOnce(&mut Session<SocketChannel>) -> R) -> Option<R> {
    Client::own()?.with_session(|session, _| action(session))
}

/// Whether this thread's login is that of a session from another server.
pub fn is_resuming() -> bool {
    with_session(|session| session.resumed_account().is_some()) == Some(true)
}

/// Whether this thread's session has begun on a reader, or belongs to a read-only endpoint.
pub fn is_read_only() -> bool {
    with_session(|session| session.is_read_only()) == Some(true) || read_only::applies()
}

/// Whether this thread's client is known to use another endpoint than the cluster endpoint.
pub fn is_of_custom_endpoint() -> bool {
    Client::own().is_some_and(|client| client.shared.is_of_custom_endpoint())
}

/// The running statement is about to do something that no rollback undoes, so its transaction must not end with a retryable error.
pub fn before_external_effect() {
    dependencies::suspend();
    with_session(Session::note_lasting_effect);
}

/// Decides a login whose account has this method and stored hash. A resumed session needs only the same ones as before.
pub fn admits(method: &str, stored_hash: &[u8], is_authenticated: bool) -> bool {
    if Client::own().is_none() {
        return is_authenticated;
    }
    let fingerprint = Evp::hmac(Suite::Aes128Gcm, method.as_bytes(), stored_hash);
    let is_unchanged = with_session(|session| Some(session.resumed_account()?.fingerprint == fingerprint)).flatten();
    if is_unchanged.is_some() {
        audit::METHOD.set(Some("resumed"));
    }
    let is_admitted = is_unchanged.unwrap_or(is_authenticated);
    FINGERPRINT.set(is_admitted.then_some(fingerprint));
    is_admitted
}

/// The running request has assigned this system variable.
pub fn note_assigned(name: &[u8]) {
    ASSIGNED.with_borrow_mut(|names| {
        if !names.iter().any(|known| known.as_bytes() == name) {
            names.push(String::from_utf8_lossy(name).into_owned());
        }
    });
}

/// The system variables that were assigned since the last call.
pub fn take_assigned() -> Vec<String> {
    ASSIGNED.take()
}

/// The session's account, if it has logged in by a method that can admit it again.
pub fn account(user: &[u8], host: &[u8]) -> Option<Account> {
    Some(Account {
        name: [user, host].join(&b'@'),
        fingerprint: FINGERPRINT.with_borrow(Clone::clone)?,
    })
}

/// The session has state that lasts until it is reset.
pub fn pin(reason: PinReason) {
    with_session(|session| session.pin(reason));
}

/// The running request is about to change a table.
pub fn note_write(is_transactional: bool) {
    with_session(|session| session.note_write(is_transactional));
}

/// Whether `PREVIOUS VALUE FOR` may lack a value that the session has taken on another server.
pub fn has_lost_sequence_values() -> bool {
    with_session(|session| session.has_lost_sequence_values()) == Some(true)
}

//! What the authentication has established moves with the session: `SYSTEM_USER`, and the keys for SCRAM pass-through.
//!
//! Invariant: a backend has the credentials of the session at hand, and of no other one.

use std::ffi::CStr;

use pg_session::{Change, Session, Topic, fields};

use super::attachment;
use crate::version::{login, scram};

const NAME: &[u8] = b"credentials";

/// Saves those of a client that has just been authenticated.
pub(super) fn save() {
    let identity = login::identity().map(|(method, name)| [&method.to_le_bytes(), name.as_bytes_with_nul()].concat());
    let keys = scram::passthrough_keys().map(|keys| keys.concat());
    let saved = fields::join(&[&identity.unwrap_or_default(), &keys.unwrap_or_default()]);
    attachment::with(|attachment| attachment.shared_state.note(Change::Set(Topic::Identity, NAME, &saved)));
    // PostgreSQL derives `SYSTEM_USER` only for a backend's first client.
    restore(&saved);
}

/// `None` if the client is still to be authenticated, or has logged in under a release that did not save them.
pub(super) fn of<'a>(session: &Session<'a>) -> Option<&'a [u8]> {
    session.get(Topic::Identity, NAME)
}

/// Makes the saved ones those of this backend.
pub(super) fn restore(mut saved: &[u8]) {
    let [identity, keys] = fields::take(&mut saved).expect("`save` has written them");
    login::set_identity(identity.split_first_chunk().map(|(method, name)| {
        let name = CStr::from_bytes_with_nul(name).expect("`save` has written it");
        (u32::from_le_bytes(*method), name)
    }));
    scram::set_passthrough_keys(keys.as_chunks().0.try_into().ok());
}

/// Precedes the authentication of another client.
pub(super) fn clear() {
    login::set_identity(None);
    scram::set_passthrough_keys(None);
}

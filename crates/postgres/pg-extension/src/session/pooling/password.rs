//! A session continues on another server only if its role still has the password of its login.
//!
//! On the same server a changed password ends no session, as in stock PostgreSQL.

use pg_session::{Change, Session, Topic};

use super::attachment;
use crate::binding::pg_sys::{self, Datum, SysCacheIdentifier};
use crate::server::{catalog, errors, own_transaction};

const NAME: &[u8] = b"password";

/// In the transaction in which the client was authenticated.
pub(super) fn note_login() {
    // SAFETY: in a transaction, and with this process's own `Port`.
    note(unsafe { hash(SysCacheIdentifier::AUTHNAME, (*pg_sys::MyProcPort).user_name.into()) });
}

/// Ends a session that comes from another server, if its password has changed.
pub(super) fn verify(kept: &Session<'_>, role: u32) {
    let noted = kept.get(Topic::Identity, NAME).and_then(<[u8]>::split_first_chunk);
    if noted.is_some_and(|(server, _)| *server == this_server()) {
        return;
    }
    // SAFETY: in a transaction.
    let current = own_transaction::run(|| unsafe { hash(SysCacheIdentifier::AUTHOID, role.into()) });
    if noted.is_some_and(|(_, at_login)| *at_login != current) {
        errors::end_session(
            "the session has ended with its server, because the role's password has changed".to_owned(),
            "Connect again with the new password.",
        );
    }
    note(current);
}

fn note(hash: [u8; 8]) {
    let value = [this_server(), hash].concat();
    attachment::with(|attachment| attachment.shared_state.note(Change::Set(Topic::Identity, NAME, &value)));
}

fn this_server() -> [u8; 8] {
    // SAFETY: a plain variable, which the postmaster has set.
    unsafe { pg_sys::PgStartTime }.to_le_bytes()
}

/// A hash of a role's stored password, which is the same in all major versions.
///
/// # Safety
/// In a transaction, with a key of this cache of `pg_authid`.
unsafe fn hash(cache: SysCacheIdentifier::Type, key: Datum) -> [u8; 8] {
    // SAFETY: see above. The column is a text, which is far shorter than 2 GiB.
    unsafe {
        let stored: Vec<u8> = catalog::column(cache, key, pg_sys::Anum_pg_authid_rolpassword).unwrap_or_default();
        pg_sys::hash_bytes_extended(stored.as_ptr(), stored.len() as i32, 0).to_le_bytes()
    }
}

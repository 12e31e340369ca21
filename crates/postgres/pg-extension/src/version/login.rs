//! The steps of a login, and what it leaves in the backend.
//!
//! Source: postinit.c (`InitPostgres`), postgres.c (`PostgresMain`), auth.c (`set_authn_id`), event_trigger.c (`EventTriggerOnLogin`).

use std::ffi::{CStr, CString, c_char};

use crate::binding::pg_sys::{self, UserAuth};
use crate::server::unguarded;

/// Whether a new backend has begun the transaction in which it authenticates its client. In 18 that takes no snapshot.
pub fn can_read_roles() -> bool {
    // SAFETY: both read a variable of this process.
    unsafe {
        if cfg!(since_18) {
            unguarded::IsTransactionState()
        } else {
            pg_sys::FirstSnapshotSet
        }
    }
}

/// Whether PostgreSQL has received bytes of the client that it has not processed.
pub fn has_buffered_input() -> bool {
    // SAFETY: both read two variables of this process.
    unsafe {
        #[cfg(not(since_17))]
        return pg_sys::pq_buffer_has_data();
        #[cfg(since_17)]
        return pg_sys::pq_buffer_remaining_data() != 0;
    }
}

/// The first four bytes of the secret in `BackendKeyData`. Only protocol 3.2 has more.
pub fn cancel_secret() -> i32 {
    // SAFETY: the key has at least four bytes, and is set before the authentication.
    let secret = unsafe { (&raw const pg_sys::MyCancelKey).cast::<i32>().read_unaligned() };
    if cfg!(since_18) { i32::from_be(secret) } else { secret }
}

/// Whether `log_connections` asks for any message.
pub fn is_logged() -> bool {
    // SAFETY: a plain variable of this process.
    unsafe {
        #[cfg(not(since_18))]
        return pg_sys::Log_connections;
        #[cfg(since_18)]
        return pg_sys::log_connections != 0;
    }
}

/// Drops the names that PostgreSQL has derived from the addresses of the previous client.
pub fn forget_host_names(port: &mut pg_sys::Port) {
    port.remote_hostname = std::ptr::null_mut();
    #[cfg(since_18)]
    port.local_host.fill(0);
}

/// The method that has authenticated the client, and the name that it has established. `trust` establishes none.
pub fn identity() -> Option<(UserAuth::Type, CString)> {
    let (method, name) = identity_variables();
    // SAFETY: variables of this process, and the name is null or a C string.
    unsafe { (!(*name).is_null()).then(|| (*method, CStr::from_ptr(*name).to_owned())) }
}

/// Replaces the client's [`identity`]. PostgreSQL cannot make `SYSTEM_USER` null again, so `None` leaves that unchanged.
pub fn set_identity(identity: Option<(UserAuth::Type, &CStr)>) {
    let (method, name) = identity_variables();
    // SAFETY: PostgreSQL allocates both names in the top memory context, and keeps no other pointer to them.
    unsafe {
        let free = |text: *const c_char| {
            if !text.is_null() {
                pg_sys::pfree(text.cast_mut().cast());
            }
        };
        free(name.replace(std::ptr::null()));
        let Some(identity) = identity else { return };
        *method = identity.0;
        *name = pg_sys::MemoryContextStrdup(pg_sys::TopMemoryContext, identity.1.as_ptr());
        #[cfg(since_16)]
        {
            let previous = pg_sys::GetSystemUser();
            pg_sys::InitializeSystemUser(*name, pg_sys::hba_authname(*method));
            free(previous);
        }
    }
}

/// Records the method of `pg_hba.conf` that has just run, which 15 does not do itself.
pub fn note_method(method: UserAuth::Type) {
    // SAFETY: a variable of this process.
    unsafe { *identity_variables().0 = method };
}

/// Whether `SYSTEM_USER` has a value; `None` in 15, which lacks the function.
pub fn has_system_user() -> Option<bool> {
    cfg!(since_16).then(|| identity().is_some())
}

fn identity_variables() -> (*mut UserAuth::Type, *mut *const c_char) {
    // SAFETY: only takes addresses, in a process that has a client.
    unsafe {
        #[cfg(not(since_16))]
        {
            static mut METHOD: UserAuth::Type = UserAuth::uaTrust;
            (&raw mut METHOD, &raw mut (*pg_sys::MyProcPort).authn_id)
        }
        #[cfg(since_16)]
        {
            let client = &raw mut pg_sys::MyClientConnectionInfo;
            (&raw mut (*client).auth_method, &raw mut (*client).authn_id)
        }
    }
}

/// Login event triggers, which run after the greeting and before the first `ReadyForQuery`.
#[cfg(since_17)]
pub mod triggers {
    use crate::binding::pg_sys;

    /// Whether the database may have any.
    pub fn exist_in(database: &pg_sys::FormData_pg_database) -> bool {
        database.dathasloginevt
    }

    /// Whether PostgreSQL will start a transaction for them. That is known when the login's own transaction commits.
    pub fn will_run() -> bool {
        // SAFETY: plain variables of this process.
        unsafe { pg_sys::MyDatabaseHasLoginEventTriggers && pg_sys::event_triggers }
    }

    /// Keeps them from running in this process.
    pub fn skip() {
        // SAFETY: a plain variable of this process, which PostgreSQL reads only to run them.
        unsafe { pg_sys::MyDatabaseHasLoginEventTriggers = false };
    }
}

/// There are no login event triggers before 17.
#[cfg(not(since_17))]
pub mod triggers {
    pub fn exist_in(_database: &crate::binding::pg_sys::FormData_pg_database) -> bool {
        false
    }

    pub fn will_run() -> bool {
        false
    }

    pub fn skip() {}
}

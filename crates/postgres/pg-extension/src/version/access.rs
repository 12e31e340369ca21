//! Privileges on databases and tablespaces, and for whom connections are reserved.

use crate::binding::pg_sys::{self, Oid};

/// Whether the role has the `CONNECT` privilege.
///
/// # Safety
/// A transaction must have begun.
pub unsafe fn may_connect(database: Oid, role: Oid) -> bool {
    let mode = pg_sys::ACL_CONNECT as pg_sys::AclMode;
    // SAFETY: see above.
    unsafe {
        #[cfg(not(since_16))]
        let verdict = pg_sys::pg_database_aclcheck(database, role, mode);
        #[cfg(since_16)]
        let verdict = pg_sys::object_aclcheck(pg_sys::DatabaseRelationId, database, role, mode);
        verdict == pg_sys::AclResult::ACLCHECK_OK
    }
}

/// Whether the role has the privileges of the database's owner.
///
/// # Safety
/// A transaction must have begun.
pub unsafe fn owns_database(database: Oid, role: Oid) -> bool {
    // SAFETY: see above.
    unsafe {
        #[cfg(not(since_16))]
        let is_owner = pg_sys::pg_database_ownercheck(database, role);
        #[cfg(since_16)]
        let is_owner = pg_sys::object_ownercheck(pg_sys::DatabaseRelationId, database, role);
        is_owner
    }
}

/// Whether the role has the `CREATE` privilege on the tablespace.
///
/// # Safety
/// A transaction must have begun.
pub unsafe fn may_create_in(tablespace: Oid, role: Oid) -> bool {
    let mode = pg_sys::ACL_CREATE as pg_sys::AclMode;
    // SAFETY: see above.
    unsafe {
        #[cfg(not(since_16))]
        let verdict = pg_sys::pg_tablespace_aclcheck(tablespace, role, mode);
        #[cfg(since_16)]
        let verdict = pg_sys::object_aclcheck(pg_sys::TableSpaceRelationId, tablespace, role, mode);
        verdict == pg_sys::AclResult::ACLCHECK_OK
    }
}

/// The sum of `superuser_reserved_connections` and `reserved_connections`.
pub fn reserved_connections() -> u32 {
    // SAFETY: the settings are fixed before the first fork.
    unsafe {
        #[cfg(not(since_16))]
        let count = pg_sys::ReservedBackends;
        #[cfg(since_16)]
        let count = pg_sys::SuperuserReservedConnections + pg_sys::ReservedConnections;
        count.cast_unsigned()
    }
}

/// The role whose members may use `reserved_connections`, if there are any.
pub fn role_with_reserved_connections() -> Option<Oid> {
    #[cfg(since_16)]
    // SAFETY: the setting is fixed before the first fork.
    if unsafe { pg_sys::ReservedConnections } != 0 {
        return Some(pg_sys::ROLE_PG_USE_RESERVED_CONNECTIONS.into());
    }
    None
}

/// The messages for a role that may not terminate a superuser's session, and another role's.
pub const TERMINATION_REFUSALS: [&str; 2] = match cfg!(since_16) {
    true => ["permission denied to terminate process"; 2],
    false => [
        "must be a superuser to terminate superuser process",
        "must be a member of the role whose process is being terminated or member of pg_signal_backend",
    ],
};

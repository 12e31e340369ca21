//! Members of `rds_replication` and of `rds_superuser` use logical replication without the attribute `REPLICATION`.
//!
//! PostgreSQL reads that attribute from this process's catalog cache. It is set there only for a login or for one call of a slot
//! function, so no statement can store it or pass it on.
//!
//! Source: miscinit.c (`has_rolreplication`) of PostgreSQL 15.

use std::ffi::{CStr, c_int};
use std::sync::atomic::{AtomicBool, Ordering};

use pg_settings::roles::RDS_SUPERUSER;

use crate::binding::PgSqlErrorCode;
use crate::binding::pg_sys::{self, Datum, Node, NodeTag, Oid, SysCacheIdentifier};
use crate::server::errors;
use crate::sql::protected_roles;

/// It is created by its first grant.
pub const ROLE: &CStr = c"rds_replication";

static IS_BY_MEMBERSHIP: AtomicBool = AtomicBool::new(false);

/// Refuses a statement by which a user would give a role of its own that name.
///
/// # Safety
/// The statement must be one that PostgreSQL is about to execute.
pub unsafe fn check(statement: *mut Node) {
    // SAFETY: see above; each cast follows the node's tag. These statements run in a transaction.
    unsafe {
        let rename = statement.cast::<pg_sys::RenameStmt>();
        let name = match (*statement).type_ {
            NodeTag::T_CreateRoleStmt => (*statement.cast::<pg_sys::CreateRoleStmt>()).role,
            NodeTag::T_RenameStmt if (*rename).renameType == pg_sys::ObjectType::OBJECT_ROLE => (*rename).newname,
            _ => return,
        };
        if CStr::from_ptr(name) == ROLE && !pg_sys::superuser() && !protected_roles::is_master_user() {
            let message = format!("permission denied: only a member of rds_superuser may create role {ROLE:?}");
            errors::raise(PgSqlErrorCode::ERRCODE_INSUFFICIENT_PRIVILEGE, message, "");
        }
    }
}

/// Gives a member the attribute until [`revoke`].
///
/// # Safety
/// A transaction must have begun.
pub(super) unsafe fn grant(role: Oid) {
    // SAFETY: see above. The cached row is held until it is released.
    unsafe {
        let master = Oid::from_u32(RDS_SUPERUSER);
        let is_in = |group| group != pg_sys::InvalidOid && pg_sys::has_privs_of_role(role, group);
        let is_needed = role != pg_sys::InvalidOid && !pg_sys::superuser_arg(role) && !pg_sys::has_rolreplication(role);
        let is_member = is_needed && (is_in(master) || is_in(pg_sys::get_role_oid(ROLE.as_ptr(), true)));
        // This replaces the cached memberships, which lack `pg_database_owner` during a login.
        pg_sys::has_privs_of_role(master, role);
        IS_BY_MEMBERSHIP.store(is_member, Ordering::Relaxed);
        if is_member
            && let Some(row) = pg_sys::SearchSysCache1(SysCacheIdentifier::AUTHOID as c_int, Datum::from(role)).as_mut()
        {
            (*pg_sys::GETSTRUCT(row).cast::<pg_sys::FormData_pg_authid>()).rolreplication = true;
            pg_sys::ReleaseSysCache(row);
        }
    }
}

/// Makes PostgreSQL read the role again.
pub(super) fn revoke() {
    if is_by_membership() {
        // SAFETY: it only discards cached rows, and needs no transaction.
        unsafe { pg_sys::CatalogCacheFlushCatalog(pg_sys::AuthIdRelationId) };
    }
}

/// Whether the last [`grant`] had an effect.
pub(super) fn is_by_membership() -> bool {
    IS_BY_MEMBERSHIP.load(Ordering::Relaxed)
}

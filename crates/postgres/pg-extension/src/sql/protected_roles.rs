//! Keeps `CREATEROLE` from leading to the host, in a cluster that has `rds_superuser`.
//!
//! PostgreSQL 15 lets a role with `CREATEROLE` join, alter and drop every role that is not itself a superuser. Later versions
//! limit that to the roles that it administers, but a superuser may have given privileges to one of those. Here a role is *protected*
//! if it can become a superuser or a replication role, or can reach the server's files, programs or passwords.
//!
//! Invariant: only a superuser changes a protected role, its members or its memberships. A role may still alter itself.
//!
//! Source: user.c of PostgreSQL 15.

use pg_settings::roles::RDS_SUPERUSER;

use crate::binding::PgSqlErrorCode;
use crate::binding::pg_sys::{self, FormData_pg_authid, Node, NodeTag, Oid, RoleSpec, SysCacheIdentifier};
use crate::server::c_string::text;
use crate::server::lists::pointers;
use crate::server::{catalog, errors, shared_catalogs, unguarded};
use crate::version::roles;

/// The options of `CREATE ROLE` and `ALTER GROUP` that list roles.
const MEMBERSHIP_OPTIONS: [&str; 3] = ["addroleto", "rolemembers", "adminmembers"];

/// Whether the current user has the privileges of `rds_superuser` without being a superuser.
pub fn is_master_user() -> bool {
    // SAFETY: the catalogs are read only in a transaction.
    unsafe {
        unguarded::IsTransactionState()
            && !pg_sys::superuser()
            && pg_sys::has_privs_of_role(pg_sys::GetUserId(), Oid::from_u32(RDS_SUPERUSER))
    }
}

/// Refuses a statement by which a user who is no superuser would change a protected role.
///
/// # Safety
/// The statement must be one that PostgreSQL is about to execute.
pub unsafe fn check(statement: *mut Node) {
    // SAFETY: see above; each cast follows the node's tag, and gram.y gives the types of the lists. These statements run in a transaction.
    unsafe {
        match (*statement).type_ {
            NodeTag::T_GrantRoleStmt if applies() => {
                let grant = &*statement.cast::<pg_sys::GrantRoleStmt>();
                let names = pointers::<pg_sys::AccessPriv>(grant.granted_roles)
                    .into_iter()
                    .map(|role| (*role).priv_name);
                for name in names.filter(|name| !name.is_null()) {
                    require_unprotected(pg_sys::get_role_oid(name, false));
                }
                check_list(grant.grantee_roles);
            }
            NodeTag::T_CreateRoleStmt if applies() => {
                check_memberships((*statement.cast::<pg_sys::CreateRoleStmt>()).options);
            }
            NodeTag::T_AlterRoleStmt if applies() => {
                let alter = &*statement.cast::<pg_sys::AlterRoleStmt>();
                match check_memberships(alter.options) {
                    true => require_unprotected(resolve(alter.role)),
                    false => check_alteration(resolve(alter.role)),
                }
            }
            NodeTag::T_AlterRoleSetStmt if applies() => {
                check_alteration(resolve((*statement.cast::<pg_sys::AlterRoleSetStmt>()).role));
            }
            NodeTag::T_DropRoleStmt if applies() => check_list((*statement.cast::<pg_sys::DropRoleStmt>()).roles),
            NodeTag::T_RenameStmt => {
                let rename = &*statement.cast::<pg_sys::RenameStmt>();
                if rename.renameType == pg_sys::ObjectType::OBJECT_ROLE && applies() {
                    check_alteration(pg_sys::get_role_oid(rename.subname, false));
                }
            }
            _ => {}
        }
    }
}

/// Whether the cluster has had a restricted master user.
///
/// # Safety
/// A transaction must have begun.
pub unsafe fn has_master_role() -> bool {
    // SAFETY: see above; the cache has such rows.
    unsafe { catalog::row::<FormData_pg_authid>(SysCacheIdentifier::AUTHOID, RDS_SUPERUSER.into()).is_some() }
}

/// Whether a role is protected.
///
/// # Safety
/// A transaction must have begun.
pub unsafe fn is_protected(role: Oid) -> bool {
    let mut privileged = Vec::from_iter(roles::PRIVILEGED.iter().copied().map(Oid::from_u32));
    shared_catalogs::roles(|row| privileged.extend((row.rolsuper || row.rolreplication).then_some(row.oid)));
    // SAFETY: see above.
    privileged
        .into_iter()
        .any(|group| unsafe { roles::is_member(role, group) })
}

fn applies() -> bool {
    // SAFETY: `check` runs in a transaction.
    unsafe { !pg_sys::superuser() && has_master_role() }
}

/// Returns whether any option changes a membership.
///
/// # Safety
/// The list must hold the options of a statement about a role.
unsafe fn check_memberships(options: *mut pg_sys::List) -> bool {
    // SAFETY: see above; the argument of each of these options is a list of roles.
    unsafe {
        let mut options = pointers::<pg_sys::DefElem>(options);
        options.retain(|option| MEMBERSHIP_OPTIONS.contains(&text((**option).defname)));
        options.iter().for_each(|option| check_list((**option).arg.cast()));
        !options.is_empty()
    }
}

/// # Safety
/// The list must hold `RoleSpec` nodes.
unsafe fn check_list(roles: *mut pg_sys::List) {
    // SAFETY: see above.
    unsafe {
        pointers(roles)
            .into_iter()
            .for_each(|role| require_unprotected(resolve(role)))
    }
}

/// The invalid OID stands for `ALL`, `PUBLIC` and a missing role, which PostgreSQL handles.
///
/// # Safety
/// `role` must be null or a node of a statement.
unsafe fn resolve(role: *const RoleSpec) -> Oid {
    // SAFETY: see above.
    unsafe {
        let named = role
            .as_ref()
            .filter(|role| role.roletype != pg_sys::RoleSpecType::ROLESPEC_PUBLIC);
        named.map_or(Oid::INVALID, |role| pg_sys::get_rolespec_oid(role, true))
    }
}

fn check_alteration(role: Oid) {
    if role.to_u32() == RDS_SUPERUSER {
        refuse(role, "Borealis manages this role.");
    }
    // SAFETY: the session has a user.
    if role != unsafe { pg_sys::GetUserId() } {
        require_unprotected(role);
    }
}

fn require_unprotected(role: Oid) {
    // SAFETY: `check` runs in a transaction.
    if role != Oid::INVALID && unsafe { is_protected(role) } {
        refuse(
            role,
            "The role gives access to the server's files, programs or passwords.",
        );
    }
}

fn refuse(role: Oid, hint: &str) -> ! {
    // SAFETY: `check` runs in a transaction.
    let name = text(unsafe { pg_sys::GetUserNameFromId(role, false) });
    let message = format!("permission denied: only a superuser may grant or change role \"{name}\"");
    errors::raise(PgSqlErrorCode::ERRCODE_INSUFFICIENT_PRIVILEGE, message, hint)
}

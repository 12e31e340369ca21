//! Creates the roles `rds_iam` and `rds_replication` when they are first granted.
//!
//! A predefined role would appear in every `pg_dumpall`, and would conflict with the `CREATE ROLE rds_iam` of a dump that is loaded.

use crate::binding::pg_sys::{self, Node, NodeTag};
use crate::binding::{PgSqlErrorCode, Spi};
use crate::replication::privileges;
use crate::server::c_string::text;
use crate::server::errors;
use crate::server::lists::pointers;
use crate::session::iam;

/// Creates each role, with the privileges and in the transaction of a statement that grants it, unless it exists.
///
/// # Safety
/// `statement` must be a utility statement that PostgreSQL is about to execute.
pub unsafe fn provide_for(statement: *mut Node) {
    for name in [iam::ROLE, privileges::ROLE] {
        let role = text(name.as_ptr());
        // SAFETY: see above. The statements that grant roles run in a transaction.
        let is_missing =
            unsafe { grants(statement, role) && pg_sys::get_role_oid(name.as_ptr(), true) == pg_sys::InvalidOid };
        if is_missing && let Err(error) = Spi::run(&format!("CREATE ROLE {role}")) {
            errors::raise(
                PgSqlErrorCode::ERRCODE_INTERNAL_ERROR,
                format!("cannot create the role {role}: {error}"),
                "",
            );
        }
    }
}

/// Recognizes `GRANT role TO …` and `CREATE ROLE … IN ROLE role`.
///
/// # Safety
/// As for [`provide_for`].
unsafe fn grants(statement: *mut Node, role: &str) -> bool {
    // SAFETY: each cast follows the node's tag, or the grammar of its statement (gram.y).
    unsafe {
        match (*statement).type_ {
            NodeTag::T_GrantRoleStmt => {
                let grant = &*statement.cast::<pg_sys::GrantRoleStmt>();
                let granted = pointers::<pg_sys::AccessPriv>(grant.granted_roles);
                grant.is_grant && granted.into_iter().any(|one| text((*one).priv_name) == role)
            }
            NodeTag::T_CreateRoleStmt => {
                pointers::<pg_sys::DefElem>((*statement.cast::<pg_sys::CreateRoleStmt>()).options)
                    .into_iter()
                    .filter(|option| text((**option).defname) == "addroleto")
                    .flat_map(|option| pointers::<pg_sys::RoleSpec>((*option).arg.cast()))
                    .any(|one| text((*one).rolename) == role)
            }
            _ => false,
        }
    }
}

//! Members of `rds_superuser` manage event triggers, as in Aurora.
//!
//! PostgreSQL requires a superuser as a trigger's owner, also when it restores a dump or upgrades a cluster. So such a trigger belongs
//! to the first superuser, and a master user manages the triggers whose functions it owns.
//!
//! Invariant: in a cluster that has `rds_superuser`, a trigger whose function a superuser does not own never fires for a protected role.
//! That includes the scripts of extensions, which run as a superuser.
//!
//! Source: event_trigger.c and fmgr.c (`fmgr_security_definer`) of PostgreSQL 15.

use std::ffi::c_char;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::binding::pg_sys::{self, Datum, FmgrInfo, Node, NodeTag, ObjectType, Oid, PlannedStmt, SysCacheIdentifier};
use crate::server::{catalog, lists};
use crate::sql::protected_roles;

/// The function that was last looked up in order to be skipped. A trigger's function is looked up for each call, directly before it.
static MARKED: AtomicU32 = AtomicU32::new(0);

/// If a master user may run this statement about event triggers: its form that has to run as a superuser.
///
/// # Safety
/// PostgreSQL must be about to execute the statement.
pub unsafe fn authorize(planned: *mut PlannedStmt) -> Option<*mut PlannedStmt> {
    // SAFETY: see above; each cast follows the node's tag. The copy is in the current memory context, which outlives the execution.
    unsafe {
        let statement = (*planned).utilityStmt;
        let copy = || pg_sys::copyObjectImpl(planned.cast()).cast::<PlannedStmt>();
        if (*statement).type_ == NodeTag::T_CreateEventTrigStmt && protected_roles::is_master_user() {
            let name = (*statement.cast::<pg_sys::CreateEventTrigStmt>()).funcname;
            let function = pg_sys::LookupFuncName(name, 0, std::ptr::null(), false);
            return owns(function).then(|| {
                // `$user` in the search path is about to change its meaning.
                let schema = pg_sys::get_namespace_name(pg_sys::get_func_namespace(function));
                let parts = [schema, pg_sys::get_func_name(function)].map(|part| pg_sys::makeString(part));
                let copy = copy();
                (*(*copy).utilityStmt.cast::<pg_sys::CreateEventTrigStmt>()).funcname = lists::from_pointers(parts);
                copy
            });
        }
        let names = named_triggers(statement)?;
        let is_own = |name: &*mut c_char| match pg_sys::get_event_trigger_oid(*name, true) {
            Oid::INVALID => true,
            trigger => {
                catalog::row::<pg_sys::FormData_pg_event_trigger>(SysCacheIdentifier::EVENTTRIGGEROID, trigger.into())
                    .is_some_and(|row| owns(row.evtfoid))
            }
        };
        (protected_roles::is_master_user() && names.iter().all(is_own)).then(|| {
            let copy = copy();
            // A dump from Aurora gives a trigger to the master user, who manages it already.
            if (*statement).type_ == NodeTag::T_AlterOwnerStmt {
                let owner = (*(*copy).utilityStmt.cast::<pg_sys::AlterOwnerStmt>()).newowner;
                if pg_sys::get_rolespec_oid(owner, false) == pg_sys::GetUserId() {
                    (*owner).roletype = pg_sys::RoleSpecType::ROLESPEC_CURRENT_USER;
                }
            }
            copy
        })
    }
}

/// Returns whether the function belongs to an event trigger that must not fire now. [`skip_if_marked`] then replaces it.
pub fn mark_if_unsafe(function: Oid) -> bool {
    // SAFETY: PostgreSQL has just read the function's row, so this is a transaction, and the session has its users.
    let is_unsafe = unsafe {
        let row = catalog::row::<pg_sys::FormData_pg_proc>(SysCacheIdentifier::PROCOID, function.into());
        let Some(row) = row.filter(|row| row.prorettype == pg_sys::EVENT_TRIGGEROID) else {
            return false;
        };
        // The function could return to any of these users.
        let users = [
            pg_sys::GetUserId(),
            pg_sys::GetOuterUserId(),
            pg_sys::GetSessionUserId(),
            pg_sys::GetAuthenticatedUserId(),
        ];
        protected_roles::has_master_role()
            && !pg_sys::superuser_arg(row.proowner)
            && users
                .into_iter()
                .any(|user| user != row.proowner && protected_roles::is_protected(user))
    };
    MARKED.store(if is_unsafe { function.to_u32() } else { 0 }, Ordering::Relaxed);
    is_unsafe
}

/// Makes the call that is about to begin do nothing, if its function is marked.
pub fn skip_if_marked(function: &mut FmgrInfo) {
    unsafe extern "C-unwind" fn skip(_: pg_sys::FunctionCallInfo) -> Datum {
        Datum::null()
    }
    if MARKED.load(Ordering::Relaxed) == function.fn_oid.to_u32() {
        function.fn_addr = Some(skip);
    }
}

/// The existing event triggers that a statement changes, if it is such a statement.
///
/// # Safety
/// The statement must be PostgreSQL's.
unsafe fn named_triggers(statement: *mut Node) -> Option<Vec<*mut c_char>> {
    // SAFETY: see above; each cast follows the node's tag, and gram.y names an event trigger with a string.
    unsafe {
        let (kind, objects) = match (*statement).type_ {
            NodeTag::T_AlterEventTrigStmt => {
                return Some(vec![(*statement.cast::<pg_sys::AlterEventTrigStmt>()).trigname]);
            }
            NodeTag::T_AlterOwnerStmt => {
                let change = &*statement.cast::<pg_sys::AlterOwnerStmt>();
                (change.objectType, vec![change.object])
            }
            NodeTag::T_CommentStmt => {
                let comment = &*statement.cast::<pg_sys::CommentStmt>();
                (comment.objtype, vec![comment.object])
            }
            NodeTag::T_DropStmt => {
                let removal = &*statement.cast::<pg_sys::DropStmt>();
                (removal.removeType, lists::pointers(removal.objects))
            }
            NodeTag::T_RenameStmt => {
                let rename = &*statement.cast::<pg_sys::RenameStmt>();
                (rename.renameType, vec![rename.object])
            }
            _ => return None,
        };
        let name = |object: *mut Node| (*object.cast::<pg_sys::String>()).sval;
        (kind == ObjectType::OBJECT_EVENT_TRIGGER).then(|| objects.into_iter().map(name).collect())
    }
}

fn owns(function: Oid) -> bool {
    // SAFETY: a utility statement runs in a transaction.
    unsafe {
        let row = catalog::row::<pg_sys::FormData_pg_proc>(SysCacheIdentifier::PROCOID, function.into());
        row.is_some_and(|row| pg_sys::has_privs_of_role(pg_sys::GetUserId(), row.proowner))
    }
}

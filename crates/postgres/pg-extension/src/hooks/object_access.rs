//! `object_access_hook`: a database object is created, altered or dropped, or a function is about to run.

use std::ffi::{c_int, c_void};

use pgrx::pg_guard;
use pgrx::pg_sys::{self, ObjectAccessType, Oid};

use crate::session::pooling::{self, connected};
use crate::storage::{databases, tablespaces};

static mut PREVIOUS: pg_sys::object_access_hook_type = None;

/// Installs the hook. Runs in the postmaster.
pub fn install() {
    // SAFETY: hooks are plain variables, and the postmaster has one thread.
    unsafe {
        PREVIOUS = pg_sys::object_access_hook;
        pg_sys::object_access_hook = Some(dispatch);
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn dispatch(
    access: ObjectAccessType::Type,
    class: Oid,
    object: Oid,
    sub_object: c_int,
    argument: *mut c_void,
) {
    if access == ObjectAccessType::OAT_FUNCTION_EXECUTE {
        pooling::note_function_use(object);
    }
    // SAFETY: the arguments are PostgreSQL's own, and `PREVIOUS` was set in `install`.
    unsafe {
        if let Some(previous) = PREVIOUS {
            pg_sys::ffi::pg_guard_ffi_boundary(|| previous(access, class, object, sub_object, argument));
        }
    }
    if class == pg_sys::DatabaseRelationId {
        connected::check_access(access, object);
    }
    if access == ObjectAccessType::OAT_POST_CREATE && sub_object == 0 {
        match class {
            pg_sys::DatabaseRelationId => databases::creating(object.to_u32()),
            pg_sys::TableSpaceRelationId => tablespaces::creating(object.to_u32()),
            _ => {}
        }
    }
}

//! `object_access_hook`: a database object is created, altered or dropped, or a function is about to run.

use std::ffi::{c_int, c_void};

use crate::binding::guarded;
use crate::binding::pg_sys::{self, ObjectAccessType, Oid};
use crate::session::early_release::tracking;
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

/// This frame has no destructor, so an error of the previous hook passes over it as it was raised.
unsafe extern "C-unwind" fn dispatch(
    access: ObjectAccessType::Type,
    class: Oid,
    object: Oid,
    sub_object: c_int,
    argument: *mut c_void,
) {
    // SAFETY: the arguments are PostgreSQL's own, and `PREVIOUS` was set in `install`.
    unsafe {
        if access == ObjectAccessType::OAT_FUNCTION_EXECUTE {
            guarded(|| {
                pooling::note_function_use(object);
                tracking::note_function(object);
            });
        }
        if let Some(previous) = PREVIOUS {
            previous(access, class, object, sub_object, argument);
        }
        guarded(|| note_access(access, class, object, sub_object));
    }
}

fn note_access(access: ObjectAccessType::Type, class: Oid, object: Oid, sub_object: c_int) {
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

//! Runs part of a statement as the first superuser.

use std::ffi::c_int;

use crate::binding::pg_sys::{self, Oid};

/// The user to whom a statement returns after it has run as a superuser. After an error, the abort restores it.
#[derive(Clone, Copy)]
pub struct Elevation {
    user: Oid,
    context: c_int,
}

impl Elevation {
    /// Continues as the first superuser.
    pub fn begin() -> Elevation {
        let (mut user, mut context) = (Oid::INVALID, 0);
        // SAFETY: this is how PostgreSQL runs an extension's script.
        unsafe {
            pg_sys::GetUserIdAndSecContext(&raw mut user, &raw mut context);
            let elevated = context | pg_sys::SECURITY_LOCAL_USERID_CHANGE as c_int;
            pg_sys::SetUserIdAndSecContext(Oid::from_u32(pg_sys::BOOTSTRAP_SUPERUSERID), elevated);
        }
        Elevation { user, context }
    }

    /// Returns to the user.
    pub fn end(self) {
        // SAFETY: both values come from PostgreSQL.
        unsafe { pg_sys::SetUserIdAndSecContext(self.user, self.context) }
    }
}

//! The log shipper is let in whatever people do with roles, or with `pg_hba.conf`.
//!
//! The instance process is PostgreSQL's one synchronous standby: a server that it cannot log in to reports no commit. But every name
//! and every right of a role is its owner's to change, and so is every line of `pg_hba.conf`. So it needs none of them:
//!
//! - It is let in by a line of its own (`builtin_hba`).
//! - Once let in, it is the bootstrap superuser, the one role that cannot be dropped, by whatever name that has now. In this process's
//!   own cached copies of the catalog's row, all that PostgreSQL looks at, that role may log in and replicate.
//! - The instance's maintenance session logs in the same way, and also gets a database that it may connect to.
//!
//! Source: miscinit.c (`InitializeSessionUserId`), superuser.c of PostgreSQL 15.

use std::ffi::{CStr, c_int};

use wire_format::broker::{PADDING_LOGIN, drain_login};
use wire_format::feed::Drain;

use crate::binding::pg_sys::{self, Datum, FormData_pg_authid, SysCacheIdentifier};
use crate::memory::resizing;
use crate::server::log_position;
use crate::server::shared_catalogs::databases;
use crate::server::{async_commits, errors};
use crate::session::client_socket::Port;
use crate::session::{builtin_hba, drain, pause};

/// The longest name of a role, and the length of the one that the log shipper sends, so that any fits into its place.
const NAME_BYTES_MAX: usize = pg_sys::NAMEDATALEN as usize - 1;

/// Makes the authenticated client the bootstrap superuser if it is the log shipper.
///
/// # Safety
/// `port` must be this process's, and a transaction must have begun.
pub unsafe fn admit(port: *mut Port) {
    if builtin_hba::is_shipper() {
        // SAFETY: PostgreSQL's own `Port`, with the name that the client sent.
        let user = unsafe { CStr::from_ptr((*port).user_name) }.to_bytes();
        if user.starts_with(page_cache::sizing::LOGIN.as_bytes()) {
            resizing::apply();
        }
        if user.starts_with(async_commit::shared::FLUSH_LOGIN.as_bytes()) {
            async_commits::flush();
        }
        if user.starts_with(PADDING_LOGIN.as_bytes()) {
            log_position::leave_page();
        }
        let is_asked_for = |step: &Drain| user.starts_with(drain_login(*step).as_bytes());
        [Drain::Finish, Drain::Hold]
            .into_iter()
            .filter(is_asked_for)
            .for_each(drain::take);
        pause::answer(user);
        // SAFETY: PostgreSQL's own `Port`, in the transaction in which it looks the role up next.
        unsafe {
            choose_database(port);
            become_bootstrap_superuser(port);
        }
    }
}

/// Replaces the database name that the client sent, if it sent one, by that of the oldest database. Templates come last, because a
/// session in one delays `CREATE DATABASE`.
///
/// # Safety
/// `port` must be this process's, and a transaction must have begun.
unsafe fn choose_database(port: *mut Port) {
    // SAFETY: PostgreSQL leaves an empty name for a physical replication connection.
    if unsafe { CStr::from_ptr((*port).database_name) }.count_bytes() != NAME_BYTES_MAX {
        return;
    }
    let mut candidates = Vec::new();
    databases(|row| candidates.push((!row.datallowconn, row.datistemplate, row.oid.to_u32())));
    let Some((.., database)) = candidates.into_iter().min() else {
        return;
    };
    // SAFETY: this is the cached row that `CheckMyDatabase` reads, held until it is released. The client's name has room for any.
    unsafe {
        let row = pg_sys::SearchSysCache1(SysCacheIdentifier::DATABASEOID as c_int, Datum::from(database));
        if !row.is_null() {
            let fields = pg_sys::GETSTRUCT(row).cast::<pg_sys::FormData_pg_database>();
            (*fields).datallowconn = true;
            std::ptr::copy_nonoverlapping(
                (*fields).datname.data.as_ptr(),
                (*port).database_name,
                NAME_BYTES_MAX + 1,
            );
            pg_sys::ReleaseSysCache(row);
        }
    }
}

/// Puts the bootstrap superuser's name of today into the place of the one that the client sent.
///
/// # Safety
/// `port` must be this process's, and a transaction must have begun.
unsafe fn become_bootstrap_superuser(port: *mut Port) {
    let bootstrap = Datum::from(pg_sys::BOOTSTRAP_SUPERUSERID);
    // SAFETY: rows of the catalog's caches, held until they are released; the first one is where `superuser` looks, the second one where
    // `InitializeSessionUserId` does. The name that the client sent has room for any.
    unsafe {
        let by_id = pg_sys::SearchSysCache1(SysCacheIdentifier::AUTHOID as c_int, bootstrap);
        if by_id.is_null() {
            errors::die("there is no bootstrap superuser".to_owned(), "");
        }
        let name = (*allow(by_id)).rolname.data.as_ptr();
        let by_name = pg_sys::SearchSysCache1(SysCacheIdentifier::AUTHNAME as c_int, Datum::from(name));
        if by_name.is_null() || CStr::from_ptr((*port).user_name).count_bytes() != NAME_BYTES_MAX {
            errors::die("the log shipper cannot become the bootstrap superuser".to_owned(), "");
        }
        allow(by_name);
        std::ptr::copy_nonoverlapping(name, (*port).user_name, NAME_BYTES_MAX + 1);
        pg_sys::ReleaseSysCache(by_name);
        pg_sys::ReleaseSysCache(by_id);
    }
}

/// Lets a role log in and replicate, as far as this process knows. A change of any role makes it read the row again: a session that is let in by
/// then needs these rights no more, and the log shipper tries again.
///
/// # Safety
/// `row` must be one of `pg_authid`, from a cache of the catalog.
unsafe fn allow(row: pg_sys::HeapTuple) -> *mut FormData_pg_authid {
    // SAFETY: see above; these columns are never null.
    unsafe {
        let role = pg_sys::GETSTRUCT(row).cast::<FormData_pg_authid>();
        (*role).rolsuper = true;
        (*role).rolcanlogin = true;
        (*role).rolreplication = true;
        role
    }
}

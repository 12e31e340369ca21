//! Memberships in roles.
//!
//! From PostgreSQL 16 on, a user with `CREATEROLE` becomes a member of each role that it creates, with only the `ADMIN` option.
//! PostgreSQL counts that as a membership, although it gives neither the role's privileges nor `SET ROLE`.

use crate::binding::pg_sys::{self, Oid};

/// The predefined roles that reach the server's files, programs or passwords. `pg_read_all_data` reads `pg_authid`, also through
/// `pg_stats`, and an MD5 hash suffices to log in. A subscription's connection string can name key files of the server.
pub const PRIVILEGED: &[u32] = &[
    pg_sys::ROLE_PG_READ_ALL_DATA,
    pg_sys::ROLE_PG_READ_SERVER_FILES,
    pg_sys::ROLE_PG_WRITE_SERVER_FILES,
    pg_sys::ROLE_PG_EXECUTE_SERVER_PROGRAM,
    #[cfg(since_16)]
    pg_sys::ROLE_PG_CREATE_SUBSCRIPTION,
];

/// Whether `role` is `group` or belongs to it, directly or not. Being a superuser does not count.
///
/// # Safety
/// A transaction must be open.
#[cfg(not(since_16))]
pub unsafe fn is_member(role: Oid, group: Oid) -> bool {
    // SAFETY: see above.
    unsafe { pg_sys::is_member_of_role_nosuper(role, group) }
}

/// Whether `role` is `group` or belongs to it, directly or not. Being a superuser does not count, nor does a grant of only `ADMIN`.
///
/// # Safety
/// A transaction must be open.
#[cfg(since_16)]
pub unsafe fn is_member(role: Oid, group: Oid) -> bool {
    // SAFETY: see above.
    if !unsafe { pg_sys::is_member_of_role_nosuper(role, group) } {
        return false;
    }
    let (mut reached, mut pending) = (std::collections::BTreeSet::from([role.to_u32()]), vec![role]);
    while let Some(member) = pending.pop() {
        // SAFETY: as in `roles_is_member_of` (acl.c), which also runs before a database is selected.
        unsafe {
            let (cache, unused) = (pg_sys::SysCacheIdentifier::AUTHMEMMEMROLE as i32, pg_sys::Datum::null());
            let list: *mut pg_sys::catclist =
                pg_sys::SearchSysCacheList(cache, 1, member.to_u32().into(), unused, unused);
            let rows = (&raw const (*list).members).cast::<*mut pg_sys::catctup>();
            for row in std::slice::from_raw_parts(rows, (*list).n_members as usize) {
                let grant = pg_sys::GETSTRUCT(&raw mut (**row).tuple).cast::<pg_sys::FormData_pg_auth_members>();
                let only_administers = (*grant).admin_option && !(*grant).inherit_option && !(*grant).set_option;
                if !only_administers && reached.insert((*grant).roleid.to_u32()) {
                    pending.push((*grant).roleid);
                }
            }
            pg_sys::ReleaseCatCacheList(list);
        }
    }
    reached.contains(&group.to_u32())
}

//! The values of an enum. A row stores the OID of its value, which says nothing about the order.

use crate::binding::pg_sys::{self, Datum, Oid, SysCacheIdentifier};
use crate::server::c_string;

/// Each value as a column has it, with its label, in the enum's order. The cache may lack a value that was just added.
pub fn members(of: Oid) -> Vec<(i64, Vec<u8>)> {
    let (cache, none) = (SysCacheIdentifier::ENUMTYPOIDNAME as i32, Datum::null());
    // SAFETY: expressions are translated in a transaction. The list has rows of `pg_enum`, which are copied before it is released.
    let mut rows = unsafe {
        let list = pg_sys::SearchSysCacheList(cache, 1, of.into(), none, none);
        let members = (*list).members.as_slice((*list).n_members as usize).iter();
        let rows = members.map(|&member| {
            pg_sys::GETSTRUCT(&raw mut (*member).tuple)
                .cast::<pg_sys::FormData_pg_enum>()
                .read()
        });
        let rows = Vec::from_iter(rows);
        pg_sys::ReleaseCatCacheList(list);
        rows
    };
    rows.sort_by(|one, other| one.enumsortorder.total_cmp(&other.enumsortorder));
    // SAFETY: a name ends with a zero within its bytes.
    let label = |name: &[_]| unsafe { c_string::prefix(name.as_ptr(), name.len()) }.to_vec();
    Vec::from_iter(
        rows.iter()
            .map(|row| (row.oid.to_u32().cast_signed().into(), label(&row.enumlabel.data))),
    )
}

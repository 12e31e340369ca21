//! B-tree and GIN indexes.

use crate::binding::pg_sys::{self, Buffer, Relation};

/// The root page with a shared lock, or zero if the index is empty.
///
/// # Safety
/// The index must be an open B-tree.
pub unsafe fn root(index: Relation) -> Buffer {
    // SAFETY: see above. The table is needed only to create a root.
    unsafe {
        pg_sys::_bt_getroot(
            index,
            #[cfg(since_16)]
            std::ptr::null_mut(),
            pg_sys::BT_READ as i32,
        )
    }
}

/// Has an access method build its indexes in one process.
#[cfg(since_18)]
pub fn forbid_parallel_builds(method: &mut pg_sys::IndexAmRoutine) {
    method.amcanbuildparallel = false;
}

/// GIN has no parallel builds yet.
#[cfg(not(since_18))]
pub fn forbid_parallel_builds(_method: &mut pg_sys::IndexAmRoutine) {}

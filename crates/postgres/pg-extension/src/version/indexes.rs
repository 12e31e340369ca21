//! B-tree indexes.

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

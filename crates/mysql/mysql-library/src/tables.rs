//! Tells the tables that only the writer has from all others, by the class of their handlers.

use std::ffi::{CStr, c_void};
use std::sync::LazyLock;

use innodb_library::symbols::try_find;

/// The engines without transactions. MySQL does not lock their temporary tables.
const WRITER_ONLY: [&CStr; 6] = [
    c"_ZTV9ha_myisam",
    c"_ZTV12ha_myisammrg",
    c"_ZTV7ha_heap",
    c"_ZTV7ha_tina",
    c"_ZTV10ha_archive",
    c"_ZTV12ha_federated",
];
/// An object points behind the first two words of its class's table.
const METHODS_AT: usize = 2 * size_of::<usize>();

/// A build may lack an engine.
static CLASSES: LazyLock<Vec<usize>> = LazyLock::new(|| {
    WRITER_ONLY
        .iter()
        .filter_map(|name| Some(try_find::<()>(name).ok()?.addr() + METHODS_AT))
        .collect()
});

/// The object through which a statement uses a table.
pub(crate) type Handler = *mut c_void;

/// # Safety
/// The handler must be in use.
pub(crate) unsafe fn is_writer_only(handler: Handler) -> bool {
    // SAFETY: see above.
    CLASSES.contains(unsafe { &*handler.cast() })
}

//! The server's `fopen`, through which it reads settings files and the control files of extensions.

use std::ffi::{CStr, c_char};
use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::aws::extensions;
use crate::configuration::early_load;
use crate::server::{isolation, self_check};
use crate::sql::master_extensions;

/// Whether PostgreSQL has called `_PG_init`.
static IS_INITIALIZED: AtomicBool = AtomicBool::new(false);

/// The dynamic loader runs it when it loads the library. With `LD_PRELOAD`, that is before PostgreSQL's `main`.
#[used]
#[unsafe(link_section = ".init_array")]
static ON_LOAD: extern "C" fn() = on_load;

extern "C" fn on_load() {
    // SAFETY: PostgreSQL starts no thread, and the library has not started one yet.
    if unsafe { early_load::take_preload() } {
        patch();
    }
}

/// Patches the import. Runs in the postmaster, also in that of a trial start.
pub fn install() {
    patch();
    IS_INITIALIZED.store(true, Ordering::Relaxed);
}

fn patch() {
    static PATCHED: Once = Once::new();
    PATCHED.call_once(|| self_check::replace_import("fopen", libc::fopen as _, dispatch as _));
}

unsafe extern "C-unwind" fn dispatch(path: *const c_char, mode: *const c_char) -> *mut libc::FILE {
    let is_early = !IS_INITIALIZED.load(Ordering::Relaxed);
    if is_early {
        early_load::before_open();
    }
    // SAFETY: the arguments are the server's, and both are strings.
    unsafe {
        if is_early || CStr::from_ptr(mode) != c"r" {
            return libc::fopen(path, mode);
        }
        let path = CStr::from_ptr(path);
        master_extensions::open_control_file(path)
            .or_else(|| extensions::open_control_file(path))
            .unwrap_or_else(|| isolation::open_for_reading(path))
    }
}

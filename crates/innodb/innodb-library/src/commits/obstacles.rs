//! Suspends early release while the server can read or send rows in ways that are not followed: through the query cache, or through a
//! plugin or a user-defined function from an unknown library.
//!
//! Invariant: a statement that can add such a way suspends early release itself, and checks again before it resumes.

use std::ffi::{CStr, OsStr, c_char, c_int, c_void};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use super::dependencies::{self, MARKS};
use crate::instance::locked;
use crate::server::{Scope, server};
use crate::symbols::find;

/// The beginnings of the names of the servers' own libraries that neither read rows nor send them to another server.
const CONTAINED: &str = "auth_ component_log_ component_query_attributes component_reference_cache component_validate_password \
                         connection_control cracklib_password_check disks locales metadata_lock_info password_reuse_check provider_ \
                         query_response_time server_audit simple_password_check sql_errlog type_mysql_json validate_password wsrep_info";

struct Findings {
    suspension: early_release::Session,
    libraries: Vec<PathBuf>,
    has_unknown_plugin: bool,
}

static FINDINGS: Mutex<Findings> = Mutex::new(Findings {
    suspension: early_release::Session::NEW,
    libraries: Vec::new(),
    has_unknown_plugin: false,
});
static WERE_CHECKED: AtomicBool = AtomicBool::new(false);

/// No commit may be released before the first check.
pub(super) fn were_checked() -> bool {
    WERE_CHECKED.load(Ordering::Acquire)
}

/// The outermost statement has ended, and is about to end its suspension, if it has one.
pub(super) fn before_resuming() {
    if were_checked() && !dependencies::is_suspending() {
        return;
    }
    let (mut findings, libraries) = (locked(&FINDINGS), loaded_libraries());
    if findings.libraries != libraries {
        findings.has_unknown_plugin = libraries.iter().any(|library| is_unknown_plugin(library));
        findings.libraries = libraries;
    }
    // MySQL has no such variable.
    let query_cache = server().setting("query_cache_type", Scope::Global);
    if findings.has_unknown_plugin || query_cache.is_some_and(|kind| kind != b"OFF") {
        findings.suspension.suspend(&MARKS);
    } else {
        findings.suspension.resume(&MARKS);
    }
    WERE_CHECKED.store(true, Ordering::Release);
}

/// # Safety
/// `text` must be a C string.
unsafe fn path_of(text: *const c_char) -> PathBuf {
    // SAFETY: see above.
    OsStr::from_bytes(unsafe { CStr::from_ptr(text) }.to_bytes()).into()
}

fn loaded_libraries() -> Vec<PathBuf> {
    unsafe extern "C" fn add(library: *mut libc::dl_phdr_info, _: usize, paths: *mut c_void) -> c_int {
        // SAFETY: the loader passes a library with a name, and the vector below.
        unsafe { (*paths.cast::<Vec<PathBuf>>()).push(path_of((*library).dlpi_name)) };
        0
    }
    let mut paths = Vec::new();
    // SAFETY: the vector outlives the call.
    unsafe { libc::dl_iterate_phdr(Some(add), (&raw mut paths).cast()) };
    paths
}

/// The server loads plugins and user-defined functions only from its plugin directory.
fn is_unknown_plugin(library: &Path) -> bool {
    // SAFETY: the variable is an array with a C string that never changes.
    let plugin_directory = unsafe { path_of(find(c"opt_plugin_dir")) }.canonicalize().ok();
    let directory = library.parent().and_then(|directory| directory.canonicalize().ok());
    let name = library.file_name().unwrap_or_default().as_bytes();
    let is_contained = CONTAINED.split(' ').any(|start| name.starts_with(start.as_bytes()));
    directory.is_some() && directory == plugin_directory && !is_contained
}

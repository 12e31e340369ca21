//! The libraries that this backend has loaded, and whether they pin its session.
//!
//! An unknown library may keep anything for a session, so no other session gets its backend. A session that has loaded it or called it
//! is also closed when the server ends, instead of silently losing that state. A session that only finds it preloaded still fails
//! over: the next server preloads it, too.

use std::cell::{Cell, RefCell};
use std::ffi::{CStr, CString, OsStr};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::ptr::null_mut;
use std::sync::atomic::{AtomicBool, Ordering};

use pg_session::PinReason;

use super::attachment;
use crate::binding::pg_sys::{self, PGFunction};
use crate::binding::{self, PgLogLevel, PgSqlErrorCode, Spi, pg_guard_ffi_boundary};
use crate::configuration::settings;
use crate::server::builtin_functions::Function;
use crate::server::library_names::{is_known, is_poolable, name_of};
use crate::server::process_local::ProcessLocal;
use crate::server::{errors, own_transaction, unguarded};
use crate::version::caches::HAS_ISN_SETTING;

/// Every server has preloaded this library, from its own cluster's directory.
const OWN_NAME: &str = "borealis";

struct Library {
    name: String,
    is_poolable: bool,
    /// A session has loaded it, or has called one of its functions.
    is_used: bool,
}

/// What follows from the loaded libraries. Each transaction reads it.
#[derive(Clone, Copy)]
struct Summary {
    /// The size of PostgreSQL's list and the time of the last reload. The rest is valid while they stay the same.
    made_for: (usize, pg_sys::TimestampTz),
    /// Unlike the next two, this also counts poolable libraries.
    has_third_party: bool,
    has_unknown: bool,
    uses_unknown: bool,
    has_plpgsql: bool,
    has_postgis: bool,
    isn_is_weak: PGFunction,
    fdw_disconnect: PGFunction,
}

/// In the order of PostgreSQL's list, which only grows.
static LOADED: ProcessLocal<RefCell<Vec<Library>>> = ProcessLocal(RefCell::new(Vec::new()));
static SUMMARY: ProcessLocal<Cell<Summary>> = ProcessLocal(Cell::new(Summary {
    made_for: (0, 0),
    has_third_party: false,
    has_unknown: false,
    uses_unknown: false,
    has_plpgsql: false,
    has_postgis: false,
    isn_is_weak: None,
    fdw_disconnect: None,
}));

/// The process has got SIGINT since it last changed its session.
static WAS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// The paths of all loaded libraries, each with its zero, and a final zero.
pub(super) fn serialized() -> Vec<u8> {
    // SAFETY: there is as much room as PostgreSQL has asked for.
    unsafe {
        let mut paths = vec![0_u8; unguarded::EstimateLibraryStateSpace()];
        pg_sys::SerializeLibraryState(paths.len(), paths.as_mut_ptr().cast());
        paths
    }
}

/// Loads the libraries that another backend has [`serialized`]. Its server may have had them in another directory.
pub(super) fn load(paths: &[u8]) {
    for (name, path) in names_and_paths(paths).into_iter().filter(|(name, _)| name != OWN_NAME) {
        let file = match Path::new(OsStr::from_bytes(path.to_bytes())).exists() {
            true => path,
            false => CString::new(name).expect("it is part of the path"),
        };
        // SAFETY: a text that is only read. PostgreSQL looks for a plain name in `dynamic_library_path`, and loads no file twice.
        unsafe { pg_sys::load_file(file.as_ptr(), false) };
    }
}

/// The name and the path of each library in a list.
pub(super) fn names_and_paths(paths: &[u8]) -> Vec<(String, CString)> {
    let both = |path: &[u8]| {
        let name = name_of(&String::from_utf8_lossy(path)).to_owned();
        (name, CString::new(path).expect("the list was split at its zeros"))
    };
    paths
        .split(|byte| *byte == 0)
        .filter(|path| !path.is_empty())
        .map(both)
        .collect()
}

/// The names of all loaded libraries.
pub fn loaded_libraries() -> impl Iterator<Item = String> {
    names_and_paths(&serialized()).into_iter().map(|(name, _)| name)
}

/// Runs in the postmaster, after all libraries were preloaded.
pub fn warn_of_unknown_libraries() {
    for name in loaded_libraries() {
        if !is_poolable(&name, &settings::poolable_libraries()) {
            errors::warn(format!(
                "connection pooling is disabled, because the preloaded library {name:?} is not in borealis.poolable_libraries"
            ));
        }
    }
}

/// Runs at the end of the backend's greeting, when all loaded libraries are preloaded ones.
pub(super) fn note_preloaded() {
    summary();
}

fn summary() -> Summary {
    // SAFETY: a plain variable of this process.
    let made_for = (unguarded::EstimateLibraryStateSpace(), unsafe { pg_sys::PgReloadTime });
    if SUMMARY.get().made_for != made_for {
        summarize(made_for);
    }
    SUMMARY.get()
}

#[cold]
#[inline(never)]
fn summarize(made_for: (usize, pg_sys::TimestampTz)) {
    let (all, allowed) = (names_and_paths(&serialized()), settings::poolable_libraries());
    let (has_unknown, pinning) = LOADED.with_borrow_mut(|loaded| {
        let known_count = loaded.len();
        loaded.extend(all[known_count..].iter().map(|(name, _)| Library {
            name: name.clone(),
            is_poolable: false,
            is_used: known_count != 0,
        }));
        for library in loaded.iter_mut() {
            library.is_poolable = is_poolable(&library.name, &allowed);
        }
        let unknown = || loaded.iter().filter(|library| !library.is_poolable);
        let used = unknown()
            .filter(|library| library.is_used)
            .map(|library| library.name.clone());
        (unknown().next().is_some(), used.collect::<Vec<_>>())
    });
    let path_of = |library: &str| all.iter().find(|(name, _)| name == library).map(|(_, path)| path);
    let before = SUMMARY.replace(Summary {
        made_for,
        has_third_party: all.iter().any(|(name, _)| !is_known(name)),
        has_unknown,
        uses_unknown: !pinning.is_empty(),
        has_plpgsql: path_of("plpgsql").is_some(),
        has_postgis: path_of("postgis-3").is_some(),
        isn_is_weak: path_of("isn")
            .filter(|_| !HAS_ISN_SETTING)
            .map(|path| function(path, c"weak_input_status")),
        fdw_disconnect: path_of("postgres_fdw").map(|path| function(path, c"postgres_fdw_disconnect_all")),
    });
    if !pinning.is_empty() && !before.uses_unknown {
        binding::ereport!(
            PgLogLevel::LOG_SERVER_ONLY,
            PgSqlErrorCode::ERRCODE_SUCCESSFUL_COMPLETION,
            format!(
                "borealis: the session is pinned by libraries that are not in borealis.poolable_libraries: {pinning:?}"
            )
        );
    }
}

fn function(path: &CStr, name: &CStr) -> Function {
    // SAFETY: the library is loaded, and the name is that of one of its SQL functions. PostgreSQL raises an error if it is absent.
    unsafe {
        let address = pg_sys::load_external_function(path.as_ptr(), name.as_ptr(), true, null_mut());
        std::mem::transmute::<*mut std::ffi::c_void, Function>(address)
    }
}

/// Calls a function of the [`Summary`].
fn call(function: Function) -> bool {
    // SAFETY: both functions return a boolean, and use neither their arguments nor a transaction.
    unsafe { pg_guard_ffi_boundary(|| function(null_mut())) }.value() != 0
}

/// Whether a call of a function could be the session's first use of an unknown preloaded library.
pub(super) fn awaits_use() -> bool {
    let summary = SUMMARY.get();
    summary.has_unknown && !summary.uses_unknown
}

/// The session is about to call a function of the library with this path.
pub(super) fn note_use(path: &str) {
    let is_first = LOADED.with_borrow_mut(|loaded| {
        let library = loaded.iter_mut().find(|library| library.name == name_of(path));
        library.is_some_and(|library| !std::mem::replace(&mut library.is_used, true))
    });
    if is_first {
        summarize(SUMMARY.get().made_for);
    }
}

/// Pins or releases the session, before a commit and before `ReadyForQuery`.
pub(super) fn update_pins() {
    let summary = summary();
    let has_state = summary.uses_unknown || summary.isn_is_weak.is_some_and(call);
    attachment::with(|attachment| {
        attachment.shared_state.set_pin(PinReason::Library, has_state);
        attachment.shared_state.set_preload_pin(summary.has_unknown);
    });
}

pub(super) fn has_postgres_fdw() -> bool {
    summary().fdw_disconnect.is_some()
}

pub(super) fn has_plpgsql() -> bool {
    SUMMARY.get().has_plpgsql
}

/// Closes the connections of `postgres_fdw`, whose remote sessions have state of their own. Returns whether there were any.
pub(super) fn close_foreign_connections() -> bool {
    SUMMARY.get().fdw_disconnect.is_some_and(call)
}

/// A query is being canceled. Safe in a signal handler.
pub fn note_interrupt() {
    WAS_INTERRUPTED.store(true, Ordering::Relaxed);
}

/// PostGIS 3.3 remembers a cancel request until the executor starts again. The next session's planner could call it before that.
pub(super) fn forget_interrupt() {
    if WAS_INTERRUPTED.swap(false, Ordering::Relaxed) && SUMMARY.get().has_postgis {
        // SAFETY: this is a transaction, whose snapshot is given back.
        own_transaction::run(|| unsafe {
            pg_sys::PushActiveSnapshot(pg_sys::GetTransactionSnapshot());
            Spi::run("SELECT").expect("the statement is valid");
            pg_sys::PopActiveSnapshot();
        });
    }
}

/// Whether the code of every loaded library is known. A backend without an attached client has no summary, and answers no.
pub fn has_only_known_libraries() -> bool {
    let summary = SUMMARY.get();
    summary.made_for.0 == unguarded::EstimateLibraryStateSpace() && !summary.has_third_party
}

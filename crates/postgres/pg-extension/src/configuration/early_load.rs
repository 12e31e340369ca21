//! Defines `aurora_parallel_query` and `apg_enable_function_migration` before PostgreSQL reads its settings files.
//!
//! The postmaster reads them before it loads `shared_preload_libraries`, and an unknown name without a dot is fatal then. So the
//! instance process also names the library in `LD_PRELOAD`. PostgreSQL's later `dlopen` finds it loaded, and calls `_PG_init` as usual.
//!
//! Source: postmaster.c (`PostmasterMain`), guc.c (`SelectConfigFiles`), guc-file.l of PostgreSQL 15.

use std::env;
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::process::Command;
use std::sync::OnceLock;

use pg_settings::version::strip_library;

use crate::binding::pg_sys;
use crate::{aws, query};

const VARIABLE: &str = "LD_PRELOAD";

/// The variable's value, and the directory to which the library's path in it is relative.
static PRELOAD: OnceLock<(OsString, io::Result<PathBuf>)> = OnceLock::new();

/// Removes the library from `LD_PRELOAD`, since no other program could load it, and returns whether it was there.
///
/// # Safety
/// The process must have only one thread.
pub unsafe fn take_preload() -> bool {
    let value = env::var_os(VARIABLE).unwrap_or_default();
    let Some(others) = strip_library(value.as_bytes()) else {
        return false;
    };
    // SAFETY: no other thread reads the environment.
    unsafe {
        match others.strip_suffix(b":") {
            Some(others) => env::set_var(VARIABLE, OsStr::from_bytes(others)),
            None => env::remove_var(VARIABLE),
        }
    }
    PRELOAD.get_or_init(|| (value, env::current_dir()));
    true
}

/// Runs before each file that the server opens until `_PG_init`.
pub fn before_open() {
    // SAFETY: a plain variable of the only thread. It is set after PostgreSQL has initialized its own settings.
    if !unsafe { pg_sys::ConfigFileName }.is_null() {
        query::settings::define_switch();
        aws::ml::setting::define();
    }
}

/// A command that runs PostgreSQL with the library loaded as it was in this server. Paths in its arguments must be absolute.
pub fn command(program: &str) -> io::Result<Command> {
    let mut command = Command::new(program);
    if let Some((value, directory)) = PRELOAD.get() {
        command
            .env(VARIABLE, value)
            .current_dir(directory.as_ref().map_err(io::Error::other)?);
    }
    Ok(command)
}

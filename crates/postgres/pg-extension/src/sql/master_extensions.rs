//! Lets members of `rds_superuser` install some extensions that PostgreSQL reserves for superusers.
//!
//! For them, the control file of such an extension reads as if it ended with `trusted = true`. So PostgreSQL's own rules for trusted
//! extensions decide about ownership, updates and the privileges with which a script runs.
//!
//! Invariant: a script that runs as a superuser for another user calls no function that a superuser does not own. An overloaded
//! function in the extension's schema could otherwise take the place of the one that the script means.
//!
//! Source: extension.c (`parse_extension_control_file`, `execute_extension_script`) of PostgreSQL 15.

use std::ffi::CStr;
use std::fs::File;
use std::io::{self, Seek, Write};
use std::os::fd::{AsRawFd, IntoRawFd};

use rustix::fs::{MemfdFlags, memfd_create};

use crate::binding::pg_sys::{self, GucAction, GucContext, GucSource, Oid};
use crate::binding::{PgSqlErrorCode, Spi, guarded};
use crate::server::c_string::text;
use crate::server::elevation::Elevation;
use crate::server::{catalog, errors};
use crate::sql::protected_roles::{has_master_role, is_master_user};

/// None of these reads or writes a file that the caller names, runs a program, or parses raw pages from the caller. `dblink` and
/// `postgres_fdw` refuse to connect without a password, and only a superuser can let `postgis_raster` open files.
const PERMITTED: [&str; 28] = [
    "amcheck",
    "autoinc",
    "bloom",
    "dblink",
    "dict_xsyn",
    "earthdistance",
    "hll",
    "hypopg",
    "insert_username",
    "intagg",
    "ip4r",
    "moddatetime",
    "pg_buffercache",
    "pg_freespacemap",
    "pg_prewarm",
    "pg_stat_statements",
    "pg_visibility",
    "pgaudit",
    "pgrouting",
    "pgrowlocks",
    "pgstattuple",
    "postgis",
    "postgis_raster",
    "postgis_topology",
    "postgres_fdw",
    "prefix",
    "sslinfo",
    "vector",
];
const GRANTS: &str = include_str!("master_extension_grants.sql");

/// After an extension was installed or updated: grants to `rds_superuser` what the script has left to superusers.
pub fn grant_usage() {
    if !is_master_user() {
        return;
    }
    let elevation = Elevation::begin();
    // SAFETY: this is how PostgreSQL runs an extension's script. After an error, the abort restores the setting.
    unsafe {
        pg_sys::CommandCounterIncrement();
        let level = pg_sys::NewGUCNestLevel();
        pg_sys::set_config_option(
            c"search_path".as_ptr(),
            c"pg_catalog, pg_temp".as_ptr(),
            GucContext::PGC_USERSET,
            GucSource::PGC_S_SESSION,
            GucAction::GUC_ACTION_SAVE,
            true,
            0,
            false,
        );
        Spi::run(GRANTS).expect("the statement is valid");
        pg_sys::AtEOXact_GUC(true, level);
    }
    elevation.end();
}

/// Refuses a user's function that an extension's script is about to call as a superuser.
pub fn check_function(function: Oid) {
    // SAFETY: a plain variable. The rest runs only in a script, which has a transaction.
    let is_refused = unsafe {
        pg_sys::creating_extension
            && pg_sys::superuser()
            && !pg_sys::superuser_arg(pg_sys::GetOuterUserId())
            && has_master_role()
            && catalog::row::<pg_sys::FormData_pg_proc>(pg_sys::SysCacheIdentifier::PROCOID, function.into())
                .is_some_and(|row| !pg_sys::superuser_arg(row.proowner))
    };
    if is_refused {
        // SAFETY: the function exists.
        let name = text(unsafe { pg_sys::get_func_name(function) });
        errors::raise(
            PgSqlErrorCode::ERRCODE_INSUFFICIENT_PRIVILEGE,
            format!("permission denied: the extension's script would run the function \"{name}\" as a superuser"),
            "Rename that function, or install the extension in another schema.",
        );
    }
}

/// Opens a trusted copy of a permitted extension's control file for a master user. After `None`, PostgreSQL gets the original file.
pub fn open_control_file(path: &CStr) -> Option<*mut libc::FILE> {
    let path = path.to_str().ok().filter(|path| is_permitted_control_file(path))?;
    // SAFETY: the server is the caller.
    if !unsafe { guarded(is_master_user) } {
        return None;
    }
    let mut contents = std::fs::read(path).ok()?;
    contents.extend(b"\ntrusted = true\n");
    stream_of(&contents).ok()
}

fn is_permitted_control_file(path: &str) -> bool {
    let parts = path
        .strip_suffix(".control")
        .and_then(|path| path.rsplit_once("/extension/"));
    parts.is_some_and(|(_, name)| PERMITTED.contains(&name))
}

/// Opens a control file that exists only in memory.
pub fn stream_of(contents: &[u8]) -> io::Result<*mut libc::FILE> {
    let mut file = File::from(memfd_create("extension.control", MemfdFlags::CLOEXEC)?);
    file.write_all(contents)?;
    file.rewind()?;
    // SAFETY: the descriptor is open, and the stream takes it over.
    let stream = unsafe { libc::fdopen(file.as_raw_fd(), c"r".as_ptr()) };
    if !stream.is_null() {
        let _owned_by_stream = file.into_raw_fd();
    }
    Ok(stream)
}

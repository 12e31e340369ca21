//! What `ALTER SYSTEM` sets lasts from the moment in which it returns.
//!
//! PostgreSQL writes its file into the data directory, which goes with the writer, and with `fsync` off. There, a link to the cluster's
//! own file stands in its place. `ALTER SYSTEM` reads through the link and puts a new file where it was; that is brought to where the link
//! pointed, synced, and the link is made again. So the cluster's file is the only one, for PostgreSQL and for a person with an editor, and
//! no clock decides which one counts.
//!
//! A file with which PostgreSQL would not start is refused: nobody could connect to take the statement back.
//!
//! Source: guc.c (`AlterSystemSetConfigFile`) of PostgreSQL 15.

use std::cell::Cell;
use std::ffi::CString;
use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use ::io::{Access, replace_file};
use server_user::requests::Request;

use crate::binding::PgSqlErrorCode;
use crate::binding::pg_sys::{self, Oid};
use crate::configuration::shared_settings;
use crate::configuration::trial_start::{self, AUTO_SETTINGS as FILE};
use crate::server::errors;

const NEXT_LINK: &str = "borealis.auto.conf.link";
/// `DbRoleSettingRelationId`. PostgreSQL locks no object of this catalog.
const LOCK_CLASS: Oid = Oid::from_u32(2964);
/// How PostgreSQL reports a certificate and a key that do not match. It takes two statements to replace both.
const KEY_MISMATCH: [&str; 2] = ["key values mismatch", "check of private key failed"];

/// The cluster's file.
static KEPT: OnceLock<PathBuf> = OnceLock::new();

thread_local! {
    /// The cluster's file before the running statement read it.
    static PREVIOUS: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Remembers where the link points; in the postmaster. Without a link (tests) PostgreSQL's file stays where it is.
pub fn install() {
    if let Ok(kept) = fs::read_link(FILE) {
        KEPT.get_or_init(|| kept);
    }
}

/// Makes any other `ALTER SYSTEM` wait for the end of this transaction, so that each statement is checked and kept alone.
pub fn lock() {
    // SAFETY: called for a utility statement, whose transaction releases the lock.
    unsafe {
        pg_sys::LockSharedObject(
            LOCK_CLASS,
            pg_sys::InvalidOid,
            0,
            pg_sys::ExclusiveLock as pg_sys::LOCKMODE,
        )
    };
    // PostgreSQL reports a file that cannot be read, and takes a missing one as empty.
    let name = CString::new(FILE).expect("the name has no zero");
    PREVIOUS.set(server_user::library::with_readable(&name, |_| fs::read(FILE)).unwrap_or_default());
}

/// Keeps what `ALTER SYSTEM` just wrote. If that fails, so does the statement, and the settings are those from before.
pub fn keep() {
    if let Some(kept) = KEPT.get()
        && let Err(error) = check_and_keep(kept)
    {
        errors::raise(
            PgSqlErrorCode::ERRCODE_IO_ERROR,
            format!("cannot write {}: {error}", kept.display()),
            "The settings are unchanged.",
        );
    }
}

fn check_and_keep(kept: &Path) -> io::Result<()> {
    // The link returns first, so that neither a reload nor the next start finds the unchecked file.
    let written = fs::read(FILE);
    link(kept)?;
    let written = written?;
    if server_user::library::is_isolated() {
        // A trial reads the settings files before it loads this library, so it cannot ask for them itself.
        Request::Open(kept).send()?;
    }
    if let Some(reason) = trial_start::refusal(&written)? {
        let message = format!("PostgreSQL would not start with these settings: {reason}");
        let is_mismatch = |reason: &str| KEY_MISMATCH.iter().any(|words| reason.contains(words));
        // Settings that are broken already may take several statements to repair.
        if !is_mismatch(&reason) && trial_start::refusal(&fs::read(kept)?)?.is_none_or(|before| is_mismatch(&before)) {
            errors::raise(
                PgSqlErrorCode::ERRCODE_INVALID_PARAMETER_VALUE,
                message,
                "The settings are unchanged. If the value depends on another setting or on a file, provide that first.",
            );
        }
        errors::warn(message);
    }
    let previous = PREVIOUS.take();
    let delegate = || {
        Request::ReplaceAutoSettings {
            previous: &previous,
            next: &written,
        }
        .send()
        .map(drop)
    };
    let recorded = match (shared_settings::has_hosts(kept)?, server_user::library::is_isolated()) {
        (false, false) => return replace_file(kept, &written, Access::OwnerOnly),
        (false, true) => return delegate(),
        (true, false) => shared_settings::replace(kept, &previous, &written),
        (true, true) => delegate(),
    };
    if let Err(error) = recorded {
        errors::raise(
            PgSqlErrorCode::ERRCODE_SYSTEM_ERROR,
            format!("cannot record the settings in the metadata store: {error}"),
            "Repeat the statement when `borealis status` shows that the store is available.",
        );
    }
    Ok(())
}

/// Puts the link where PostgreSQL's file is.
fn link(kept: &Path) -> io::Result<()> {
    match fs::remove_file(NEXT_LINK) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    symlink(kept, NEXT_LINK)?;
    fs::rename(NEXT_LINK, FILE)
}

//! Logs each change of a logical slot in the WAL. PostgreSQL creates, saves and drops a slot by renaming a file or a folder.
//!
//! Invariant: the record is inserted before PostgreSQL releases the row versions that the slot no longer needs. Any prefix of the WAL
//! therefore has slots that can be decoded, and nothing here waits for the quorum.
//!
//! Source: slot.c (`CreateSlotOnDisk`, `SaveSlotToPath`, `ReplicationSlotDropPtr`) of PostgreSQL 15.

use std::ffi::{CStr, c_char, c_int};
use std::{fs, io};

use pg_slots::config::SLOTS_MAX;
use pg_slots::{Change, LOGICAL_FOLDER, State};
use pg_wal::resource_manager;
use units::Lsn;

use super::{consumer, privileges, settings, slot_table};
use crate::binding::{PgSqlErrorCode, guarded, pg_sys};
use crate::configuration::settings::synchronous_name;
use crate::server::{errors, log_position, process, self_check};
use crate::session::builtin_hba;

/// Runs in the postmaster.
pub fn install() {
    self_check::replace_import("rename", libc::rename as _, rename as _);
}

/// Inserts and flushes the record. It does not count as activity, so it causes no checkpoint.
pub fn append(change: &Change) {
    let mut data = change.encode();
    // SAFETY: the server is not in recovery, and no other record is being assembled. The data outlives the insertion.
    let end = unsafe {
        pg_sys::XLogBeginInsert();
        pg_sys::XLogRegisterData(data.as_mut_ptr().cast(), data.len() as _);
        pg_sys::XLogSetRecordFlags(pg_sys::XLOG_MARK_UNIMPORTANT as u8);
        pg_sys::XLogInsert(resource_manager::LOGICAL_MESSAGE, 0)
    };
    log_position::flush(Lsn::from_raw(end));
}

/// The server's `rename`.
unsafe extern "C-unwind" fn rename(from: *const c_char, to: *const c_char) -> c_int {
    // SAFETY: the server's own arguments. PostgreSQL itself raises errors after these calls for slots.
    unsafe {
        let path = CStr::from_ptr(from).to_str().unwrap_or_default();
        if !path.starts_with("pg_replslot/") || builtin_hba::is_shipper() || !may_log() {
            return libc::rename(from, to);
        }
        guarded(|| match change_of(path) {
            Ok(change) => {
                let result = libc::rename(from, to);
                change.iter().filter(|_| result == 0).for_each(append);
                result
            }
            Err(error) => {
                *libc::__errno_location() = error.raw_os_error().unwrap_or(libc::EIO);
                -1
            }
        })
    }
}

/// No record may accompany the shutdown checkpoint. By then only confirmed positions and temporary slots can change.
fn may_log() -> bool {
    !process::is_shutting_down() && !consumer::is_in_state(pg_sys::WalSndState::WALSNDSTATE_STOPPING)
}

/// What it means that this path is renamed.
fn change_of(path: &str) -> io::Result<Option<Change>> {
    let saved_in = path.strip_suffix("/state.tmp");
    let is_new = saved_in.unwrap_or(path).ends_with(".tmp");
    let file = match saved_in {
        // The slot exists once its folder has been renamed, too.
        Some(_) if is_new => return Ok(None),
        Some(_) => fs::read(path)?,
        None => fs::read(format!("{path}/state"))?,
    };
    let state = State::of_file(&file).ok_or(io::ErrorKind::InvalidData)?;
    if is_new {
        check_creation(&state);
    }
    if !state.is_logical() {
        return Ok(None);
    }
    if !is_new && saved_in.is_none() {
        return Ok(Some(Change::Dropped(state.name().into_owned())));
    }
    if !is_new && !state.is_persistent() {
        check_plugin(&state.plugin());
    }
    let snapshot = match state
        .snapshot_path()
        .map(|path| fs::read(format!("{LOGICAL_FOLDER}/{path}")))
    {
        Some(Err(error)) if error.kind() == io::ErrorKind::NotFound => None,
        read => read.transpose()?.map(Into::into),
    };
    Ok(Some(Change::Saved { state, snapshot }))
}

/// PostgreSQL creates one slot at a time.
fn check_creation(state: &State) {
    if log_position::replayed().is_some() {
        let message = "a reader cannot have replication slots".to_owned();
        errors::raise(
            PgSqlErrorCode::ERRCODE_FEATURE_NOT_SUPPORTED,
            message,
            consumer::WRITER_HINT,
        );
    }
    if !state.is_logical() && process::is_walsender() {
        consumer::refuse_physical();
    }
    let mut count = 0;
    slot_table::for_each(|slot| count += usize::from(slot.state().name() != synchronous_name()));
    if SLOTS_MAX <= count {
        let message = format!("all {SLOTS_MAX} replication slots are in use");
        errors::raise(
            PgSqlErrorCode::ERRCODE_CONFIGURATION_LIMIT_EXCEEDED,
            message,
            "Drop one first.",
        );
    }
}

/// PostgreSQL saves a new slot before it loads the plugin, which could be any library of the host.
fn check_plugin(name: &str) {
    if privileges::is_by_membership() && !settings::permits_plugin(name) {
        let message = format!("library {name:?} may not be used as an output plugin");
        errors::raise(
            PgSqlErrorCode::ERRCODE_INSUFFICIENT_PRIVILEGE,
            message,
            "A superuser can create this slot.",
        );
    }
}

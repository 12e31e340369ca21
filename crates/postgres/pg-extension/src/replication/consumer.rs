//! Replication connections of clients. They may decode on the writer, but get no physical stream and no base backup.
//!
//! PostgreSQL has no hook for replication commands, so each is judged by its first answer.
//!
//! Source: walsender.c (`StartReplication`), basebackup.c (`SendBaseBackup`) of PostgreSQL 15.

use std::ffi::{c_char, c_int};
use std::sync::OnceLock;

use pg_slots::config::CONNECTIONS_MAX;

use super::{gate, privileges, settings, slot_table};
use crate::binding::pg_sys::{self, WalSndState};
use crate::binding::{self, PgSqlErrorCode, guarded};
use crate::configuration::reserved_name;
use crate::server::{errors, log_position, process};
use crate::session::send_guard::{METHODS, Methods};

/// What to use instead of a physical copy.
pub const BACKUP_HINT: &str =
    "Data is stored in the cluster volume, not in PostgreSQL's files. Use pg_dump or \"borealis backup\" instead.";
pub(super) const WRITER_HINT: &str = "Connect to the cluster endpoint.";
const PHYSICAL: &str =
    "physical replication connections, and with them pg_basebackup: not supported by this version of Borealis yet";

const BACKEND_KEY_DATA: u8 = b'K';
const COMMAND_COMPLETE: u8 = b'C';
const COPY_BOTH_RESPONSE: u8 = b'W';
const ROW_DESCRIPTION: u8 = b'T';

static PREVIOUS: OnceLock<Methods> = OnceLock::new();
static OURS: OnceLock<Methods> = OnceLock::new();

/// Admits or refuses an authenticated client, if it has a replication connection.
///
/// # Safety
/// `user` must be the client's name, and the login's transaction must have begun.
pub unsafe fn admit(user: *const c_char) {
    if !process::is_walsender() || reserved_name::is_instance_process() {
        return;
    }
    // SAFETY: a plain variable of this process.
    if !unsafe { pg_sys::am_db_walsender } {
        errors::refuse_connection(PHYSICAL.to_owned(), BACKUP_HINT);
    }
    if !settings::is_enabled() {
        let hint = "Run \"borealis parameter set rds.logical_replication=1\", and then \"borealis restart\".";
        errors::refuse_connection("logical replication is off".to_owned(), hint);
    }
    if log_position::replayed().is_some() {
        errors::refuse_connection("a reader takes no replication connections".to_owned(), WRITER_HINT);
    }
    if CONNECTIONS_MAX <= senders_count() {
        let code = PgSqlErrorCode::ERRCODE_TOO_MANY_CONNECTIONS;
        binding::ereport!(
            FATAL,
            code,
            "borealis: too many replication connections",
            "The rest of max_wal_senders is reserved."
        );
    }
    settings::enable_sender_timeout();
    // SAFETY: see above. Both tables live as long as the process.
    unsafe {
        privileges::grant(pg_sys::get_role_oid(user, true));
        let previous = *PREVIOUS.get_or_init(|| *METHODS);
        METHODS = OURS.get_or_init(|| Methods { putmessage, ..previous });
    }
}

/// Whether this process is a walsender in that state.
pub(super) fn is_in_state(state: WalSndState::Type) -> bool {
    // SAFETY: only this process changes its entry's state.
    unsafe { !pg_sys::MyWalSnd.is_null() && (*pg_sys::MyWalSnd).state == state }
}

/// Physical WAL would be sent before it is durable, and the files of a base backup are empty.
pub(super) fn refuse_physical() -> ! {
    errors::raise(
        PgSqlErrorCode::ERRCODE_FEATURE_NOT_SUPPORTED,
        PHYSICAL.to_owned(),
        BACKUP_HINT,
    )
}

fn senders_count() -> usize {
    // SAFETY: the array has this many entries, and a process ID is an aligned word.
    unsafe {
        let senders = (&raw const (*pg_sys::WalSndCtl).walsnds).cast::<pg_sys::WalSnd>();
        let is_used = |index: &usize| (&raw const (*senders.add(*index)).pid).read_volatile() != 0;
        (0..pg_sys::max_wal_senders as usize).filter(is_used).count()
    }
}

unsafe extern "C-unwind" fn putmessage(kind: c_char, content: *const c_char, bytes: usize) -> c_int {
    let send = PREVIOUS.get().expect("set before the table is used").putmessage;
    // SAFETY: the server's own message, of which nothing has been sent. This frame has nothing to drop after an error.
    unsafe {
        guarded(|| match kind as u8 {
            BACKEND_KEY_DATA => privileges::revoke(),
            ROW_DESCRIPTION if is_in_state(WalSndState::WALSNDSTATE_BACKUP) => refuse_physical(),
            COPY_BOTH_RESPONSE if slot_table::acquired().is_none() => refuse_physical(),
            // The consumer may rely on a new slot, or on a position that it has been told.
            COMMAND_COMPLETE => gate::await_all(),
            _ => {}
        });
        send(kind, content, bytes)
    }
}

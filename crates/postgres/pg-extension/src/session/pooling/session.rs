//! What the session has is noted on the slate before each `ReadyForQuery`.
//!
//! Settings count as they are between transactions: a transaction that is lost takes its own along. They are looked at only after
//! something that can change them: a utility statement, `set_config`, a new name, or a setting of an extension that is not as it was.

use std::ffi::CStr;
use std::sync::OnceLock;
use std::time::{Instant, SystemTime};

use pg_session::{Change, Identity, Tie, Topic};
use pgrx::pg_sys::{self, Datum, FunctionCallInfo, PGFunction};

use super::caches::{self, Exposure};
use super::settings::APPLICATION;
use super::{connected, libraries, loan, own_transaction, placeholders, random, sequences, settings, ties};
use crate::{builtin_functions, log_position};

static STOCK_SET_CONFIG: OnceLock<PGFunction> = OnceLock::new();

pub(super) fn install() {
    STOCK_SET_CONFIG.get_or_init(|| builtin_functions::replace([(c"set_config_by_name", set_config)])[0]);
    ties::install();
    sequences::install();
}

/// An error of PostgreSQL's function passes over this frame as it was raised.
unsafe extern "C-unwind" fn set_config(call: FunctionCallInfo) -> Datum {
    loan::with(|loan| loan.may_have_changed = true);
    let stock = STOCK_SET_CONFIG.get().copied().flatten().expect("it was replaced");
    // SAFETY: PostgreSQL's own function, with its own arguments.
    unsafe { stock(call) }
}

/// The role and the database that the client was let in to.
pub(super) fn identity() -> Identity {
    // SAFETY: both are set before a backend greets its client.
    let both = unsafe { [pg_sys::GetAuthenticatedUserId(), pg_sys::MyDatabaseId] };
    let [role, database] = both.map(pg_sys::Oid::to_u32);
    Identity { role, database }
}

/// Of a new client, which has given this name.
pub(super) fn note_identity(application: &CStr) {
    let (identity, application) = (identity(), application.to_bytes_with_nul());
    loan::with(|loan| {
        loan.slate.note_identity(identity);
        loan.slate
            .note(Change::Set(Topic::Identity, APPLICATION.to_bytes(), application));
    });
}

/// Before `ReadyForQuery`; `is_idle`: it says that there is no transaction.
pub(super) fn note_ready(is_idle: bool) {
    // SAFETY: adds up the lengths of a few names.
    let libraries_bytes = unsafe { pg_sys::EstimateLibraryStateSpace() };
    let has_named = is_idle && placeholders::have_changed();
    let seen = log_position::durable().raw();
    // SAFETY: plain variables of this process.
    let idle_timeout_ms = unsafe {
        if is_idle {
            pg_sys::IdleSessionTimeout
        } else {
            pg_sys::IdleInTransactionSessionTimeout
        }
    };
    let noted = loan::with(|loan| {
        loan.slate
            .start_idle_timeout(idle_timeout_ms.cast_unsigned(), SystemTime::now);
        loan.slate.note_seen(seen);
        loan.completion = None;
        loan.answered_at.get_or_insert_with(Instant::now);
        loan.transactions_count = loan.transactions_count.saturating_add(is_idle.into());
        loan.is_doomed &= !is_idle;
        let has_loaded = std::mem::replace(&mut loan.libraries_bytes, libraries_bytes) != libraries_bytes;
        let may_have_changed = is_idle && std::mem::take(&mut loan.may_have_changed);
        (*loan.slate.conversation(), has_loaded, may_have_changed)
    });
    let Some((conversation, has_loaded, may_have_changed)) = noted else {
        return;
    };
    if !conversation.has_begun() {
        connected::enforce_limits();
        note_identity(&settings::default_of(APPLICATION));
    }
    if has_loaded {
        let paths = libraries::serialized();
        loan::with(|loan| loan.slate.note(Change::Set(Topic::Libraries, &[], &paths)));
        settings::find_those_of_extensions();
    }
    note_nontransactional_state();
    if is_idle {
        let holds_a_lock = ties::holds_a_lock();
        loan::with(|loan| loan.slate.set_tie(Tie::Lock, holds_a_lock));
    }
    if may_have_changed || has_named {
        // Even a setting that is back at its old value may have shaped a plan meanwhile.
        caches::expose(Exposure::Environment);
        settle();
    }
}

/// Notes the state that any function can change, and that no rollback restores.
fn note_nontransactional_state() {
    libraries::update_pins();
    random::save();
    let has_replication_state = ties::has_replication_state();
    loan::with(|loan| loan.slate.set_tie(Tie::Replication, has_replication_state));
}

fn settle() {
    let may_listen = loan::with(|loan| loan.slate.conversation().is_tied(Tie::Listen)) == Some(true);
    let is_listening = may_listen && ties::is_listening();
    let (made, has_cursor) = (settings::of_session(), ties::has_cursor());
    let has_temporary =
        ties::temporary_schema().is_some_and(|schema| own_transaction::run(|| ties::has_objects(schema)));
    loan::with(|loan| {
        if made != loan.settings {
            loan.slate.note(Change::Set(Topic::Settings, &[], &made));
            loan.settings = made;
        }
        loan.slate.set_tie(Tie::Temporary, has_temporary);
        loan.slate.set_tie(Tie::Cursor, has_cursor);
        loan.slate.set_tie(Tie::Listen, is_listening);
        loan.slate.set_tie(Tie::Unsettled, false);
    });
}

/// Before a commit: if it changes the session, the slate is behind until that is idle.
pub(super) fn note_commit() {
    let Some(may_have_changed) = loan::in_request(|loan| loan.may_have_changed) else {
        return;
    };
    note_nontransactional_state();
    let is_changing = settings::is_changing_one_of_an_extension()
        || may_have_changed
            && (settings::is_changing_any() || ties::has_cursor() || ties::temporary_schema().is_some());
    if is_changing {
        loan::with(|loan| {
            loan.may_have_changed = true;
            loan.slate.set_tie(Tie::Unsettled, true);
        });
    }
}

/// Loads what the last backend had, as a parallel worker does.
pub(super) fn load_libraries(paths: &[u8]) {
    // SAFETY: what `SerializeLibraryState` wrote, which is only read.
    unsafe { pg_sys::RestoreLibraryState(paths.as_ptr().cast_mut().cast()) };
}

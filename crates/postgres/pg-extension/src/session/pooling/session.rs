//! What the session has is noted in the shared state before each `ReadyForQuery`.
//!
//! Settings count as they are between transactions: a transaction that is lost takes its own along. They are looked at only after
//! something that can change them: a utility statement, `set_config`, a new name, or a setting of an extension that is not as it was.

use std::ffi::CStr;
use std::sync::OnceLock;
use std::time::{Instant, SystemTime};

use pg_session::{Change, Identity, PinReason, Topic};

use super::caches::{self, Exposure};
use super::settings::APPLICATION;
use super::{
    attachment, connected, effects, last_async_commit, libraries, major_upgrade, pins, placeholders, random, read_only,
    sequences, settings,
};
use crate::binding::pg_sys::{self, Datum, FunctionCallInfo, PGFunction};
use crate::server::{async_commits, builtin_functions, log_position, own_transaction, process, unguarded};

/// The name under which a session has the lineage of its global database.
pub(super) const LINEAGE: &[u8] = b"lineage";

static STOCK_SET_CONFIG: OnceLock<PGFunction> = OnceLock::new();

pub(super) fn install() {
    STOCK_SET_CONFIG.get_or_init(|| builtin_functions::replace([(c"set_config_by_name", set_config)])[0]);
    pins::install();
    sequences::install();
}

/// An error of PostgreSQL's function passes over this frame as it was raised.
unsafe extern "C-unwind" fn set_config(call: FunctionCallInfo) -> Datum {
    attachment::with(|attachment| attachment.may_have_changed = true);
    let stock = STOCK_SET_CONFIG.get().copied().flatten().expect("it was replaced");
    // SAFETY: PostgreSQL's own function, with its own arguments.
    unsafe { stock(call) }
}

/// The role and the database that the client was let in to.
pub(super) fn identity() -> Identity {
    // SAFETY: both are set before a backend greets its client.
    let both = unsafe { [pg_sys::GetAuthenticatedUserId(), process::database()] };
    let [role, database] = both.map(pg_sys::Oid::to_u32);
    Identity { role, database }
}

/// Of a new client, which has given this name.
pub(super) fn note_identity(application: &CStr) {
    let (identity, application) = (identity(), application.to_bytes_with_nul());
    attachment::with(|attachment| {
        attachment.shared_state.note_identity(identity);
        attachment
            .shared_state
            .note(Change::Set(Topic::Identity, APPLICATION.to_bytes(), application));
    });
    note_lineage();
    read_only::note_login();
    major_upgrade::note_version();
}

/// The session belongs to this server's lineage, if there is one.
pub(super) fn note_lineage() {
    if let Some(lineage) = attachment::lineage() {
        attachment::with(|attachment| {
            attachment
                .shared_state
                .note(Change::Set(Topic::Identity, LINEAGE, &lineage))
        });
    }
}

/// Before `ReadyForQuery`; `is_idle`: it says that there is no transaction.
pub(super) fn note_ready(is_idle: bool) {
    let libraries_bytes = unguarded::EstimateLibraryStateSpace();
    let has_named = is_idle && placeholders::have_changed();
    let durable = log_position::durable();
    let seen = durable.max(async_commits::asynchronous_end()).raw();
    // SAFETY: plain variables of this process.
    let idle_timeout_ms = unsafe {
        if is_idle {
            pg_sys::IdleSessionTimeout
        } else {
            pg_sys::IdleInTransactionSessionTimeout
        }
    };
    let noted = attachment::with(|attachment| {
        attachment
            .shared_state
            .start_idle_timeout(idle_timeout_ms.cast_unsigned(), SystemTime::now);
        attachment.shared_state.note_seen(seen);
        last_async_commit::forget_if_durable(attachment, durable);
        attachment.completion = None;
        attachment.answered_at.get_or_insert_with(Instant::now);
        attachment.transactions_count = attachment.transactions_count.saturating_add(is_idle.into());
        attachment.is_doomed &= !is_idle;
        if is_idle {
            effects::forget(attachment);
        }
        let has_loaded = std::mem::replace(&mut attachment.libraries_bytes, libraries_bytes) != libraries_bytes;
        let may_have_changed = is_idle && std::mem::take(&mut attachment.may_have_changed);
        (
            attachment.shared_state.conversation().has_begun(),
            has_loaded,
            may_have_changed,
        )
    });
    let Some((has_begun, has_loaded, may_have_changed)) = noted else {
        return;
    };
    if !has_begun {
        connected::enforce_limits();
        note_identity(&settings::default_of(APPLICATION));
    }
    if has_loaded {
        let paths = libraries::serialized();
        attachment::with(|attachment| attachment.shared_state.note(Change::Set(Topic::Libraries, &[], &paths)));
    }
    note_nontransactional_state();
    if is_idle {
        let holds_a_lock = pins::holds_a_lock();
        attachment::with(|attachment| attachment.shared_state.set_pin(PinReason::Lock, holds_a_lock));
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
    let has_replication_state = pins::has_replication_state();
    attachment::with(|attachment| {
        attachment
            .shared_state
            .set_pin(PinReason::Replication, has_replication_state)
    });
}

#[cold]
#[inline(never)]
fn settle() {
    let may_listen = attachment::with(|attachment| attachment.shared_state.conversation().is_pinned(PinReason::Listen))
        == Some(true);
    let is_listening = may_listen && pins::is_listening();
    let (made, has_cursor) = (settings::of_session(), pins::has_cursor());
    let has_temporary =
        pins::temporary_schema().is_some_and(|schema| own_transaction::run(|| pins::has_objects(schema)));
    attachment::with(|attachment| {
        if made != attachment.settings {
            attachment.shared_state.note(Change::Set(Topic::Settings, &[], &made));
            attachment.settings = made;
        }
        attachment.shared_state.set_pin(PinReason::Temporary, has_temporary);
        attachment.shared_state.set_pin(PinReason::Cursor, has_cursor);
        attachment.shared_state.set_pin(PinReason::Listen, is_listening);
        attachment.shared_state.set_pin(PinReason::Unsettled, false);
    });
}

/// Before a commit: if it changes the session, the shared state is behind until that is idle.
pub(super) fn note_commit() {
    let Some(may_have_changed) = attachment::in_request(|attachment| attachment.may_have_changed) else {
        return;
    };
    note_nontransactional_state();
    let is_changing = settings::is_changing_one_of_an_extension()
        || may_have_changed
            && (settings::is_changing_any() || pins::has_cursor() || pins::temporary_schema().is_some());
    if is_changing {
        attachment::with(|attachment| {
            attachment.may_have_changed = true;
            attachment.shared_state.set_pin(PinReason::Unsettled, true);
        });
    }
}

//! The effects that no rollback undoes. A transaction that has had one is never reported as safe to retry.
//!
//! `nextval` is not among them: a retry after any serialization failure leaves a gap, too.

use std::ffi::CStr;
use std::sync::OnceLock;

use pg_session::{Change, Loss, Session, Topic};

use super::attachment::{self, Attachment};
use crate::binding::guarded;
use crate::binding::pg_sys::{self, Datum, EState, FunctionCallInfo, Node, NodeTag, Oid, PGFunction};
use crate::server::builtin_functions::{self, Function};
use crate::server::library_names::{is_poolable, name_of};
use crate::server::{lists, nodes};

/// The journal has this name from such an effect to the end of its transaction block.
const NAME: &[u8] = b"lasting_effect";
/// The beginnings of the C names of such built-in functions.
const BUILT_INS: &str = "be_lo_export pg_cancel_backend pg_copy_ pg_create_ pg_drop_replication_slot pg_logical_slot_get_ \
    pg_reload_conf pg_replication_origin_advance pg_replication_slot_advance pg_stat_reset pg_terminate_backend setval";
/// The known libraries that write files, or pages without a transaction.
const LIBRARIES: [&str; 2] = ["adminpack", "pg_surgery"];
const MESSAGES: [(&CStr, Function); 2] = [
    (c"pg_logical_emit_message_text", emit::<0>),
    (c"pg_logical_emit_message_bytea", emit::<1>),
];

static FUNCTIONS: OnceLock<Vec<Oid>> = OnceLock::new();
static STOCK_MESSAGES: OnceLock<[PGFunction; MESSAGES.len()]> = OnceLock::new();

/// Runs in the postmaster.
pub(super) fn install() {
    FUNCTIONS.get_or_init(|| builtin_functions::starting_with(BUILT_INS));
    STOCK_MESSAGES.get_or_init(|| builtin_functions::replace(MESSAGES));
}

/// The request is about to have such an effect.
pub(super) fn note() {
    attachment::in_request(|attachment| {
        attachment.shared_state.note_execution();
        attachment.shared_state.note_lasting();
        if !std::mem::replace(&mut attachment.has_lasting_effect, true) {
            attachment.shared_state.note(Change::Set(Topic::Identity, NAME, &[]));
        }
    });
}

/// The session is outside a transaction block.
#[inline]
pub(super) fn forget(attachment: &mut Attachment) {
    if std::mem::take(&mut attachment.has_lasting_effect) {
        attachment.shared_state.note(Change::Remove(Topic::Identity, NAME));
    }
}

pub(super) fn are_in(session: &Session<'_>) -> bool {
    session.get(Topic::Identity, NAME).is_some()
}

/// What the client is told about a lost request, given the earlier ones of its transaction block.
pub(super) fn qualify(loss: Loss) -> Loss {
    match attachment::with(|attachment| attachment.has_lasting_effect) {
        Some(true) if loss == Loss::Transaction => Loss::Outcome,
        _ => loss,
    }
}

#[inline]
pub(super) fn note_built_in(function: Oid) {
    if FUNCTIONS.get().is_some_and(|functions| functions.contains(&function)) {
        note();
    }
}

/// A volatile function of an unknown library or language can do anything, as `dblink` does.
pub(super) fn note_volatile_function(library: &str) {
    let name = name_of(library);
    if LIBRARIES.contains(&name) || !is_poolable(name, "") {
        note();
    }
}

/// # Safety
/// The node must be a utility statement.
pub(super) unsafe fn note_utility(statement: *mut Node) {
    // SAFETY: see above.
    let lasts = unsafe {
        match nodes::tag(statement) {
            NodeTag::T_CopyStmt => {
                let copy = &*nodes::cast::<pg_sys::CopyStmt>(statement);
                copy.is_program || (!copy.is_from && !copy.filename.is_null())
            }
            NodeTag::T_AlterSystemStmt
            | NodeTag::T_DropdbStmt
            | NodeTag::T_DropTableSpaceStmt
            | NodeTag::T_CreateSubscriptionStmt
            | NodeTag::T_AlterSubscriptionStmt
            | NodeTag::T_DropSubscriptionStmt => true,
            _ => false,
        }
    };
    if lasts {
        note();
    }
}

/// A foreign server commits before this one does.
///
/// # Safety
/// The executor must have run, and not have ended.
pub(super) unsafe fn note_foreign_writes(executor: &EState) {
    // SAFETY: both lists have such entries.
    let is_foreign = |tables| unsafe {
        lists::cells(tables).iter().any(|table| {
            !(*table.ptr_value.cast::<pg_sys::ResultRelInfo>())
                .ri_FdwRoutine
                .is_null()
        })
    };
    if is_foreign(executor.es_opened_result_relations) || is_foreign(executor.es_tuple_routing_result_relations) {
        // SAFETY: the frames up to PostgreSQL's have no destructor.
        unsafe { guarded(note) };
    }
}

/// An error of PostgreSQL's function passes over this frame as it was raised.
unsafe extern "C-unwind" fn emit<const AT: usize>(call: FunctionCallInfo) -> Datum {
    let stock = STOCK_MESSAGES
        .get()
        .and_then(|stock| stock[AT])
        .expect("it was replaced");
    // SAFETY: PostgreSQL's call of a strict function, whose first argument says whether the message is transactional.
    unsafe {
        if (*(*call).args.as_ptr()).value.value() == 0 {
            guarded(note);
        }
        stock(call)
    }
}

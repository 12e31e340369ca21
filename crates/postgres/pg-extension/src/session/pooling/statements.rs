//! What an attached client's statements and commits leave in the shared state.
//!
//! Source: postgres.c (`exec_simple_query`, `exec_execute_message`), pquery.c (`ProcessQuery`, `PortalRun`) of PostgreSQL 15.

use std::ffi::{CStr, c_char};

use pg_session::{Change, Completion, PinReason, Rest, Topic};

use super::{attachment, effects, libraries, prepared, read_only, session};
use crate::binding::PgSqlErrorCode;
use crate::binding::pg_sys::{
    self, CmdType, CommandTag, DiscardMode, NodeTag, PlannedStmt, QueryDesc, TransactionStmtKind as Kind, XactEvent,
};
use crate::server::{errors, own_transaction, unguarded};

/// The client gets the shared state's own words for it.
fn refuse_doomed() -> ! {
    let text = "the transaction began on a server that has stopped".to_owned();
    errors::raise(PgSqlErrorCode::ERRCODE_T_R_SERIALIZATION_FAILURE, text, "")
}

/// The planner evaluates functions, and can use up the memory. A request that gets its backend killed there is not sent again.
pub fn before_planning() {
    read_only::enforce();
    attachment::in_request(|attachment| attachment.shared_state.note_execution());
}

/// Before a statement does anything.
pub fn before_execution() {
    read_only::enforce();
    let is_doomed = attachment::in_request(|attachment| {
        attachment.shared_state.note_execution();
        attachment.is_doomed
    });
    if is_doomed == Some(true) {
        refuse_doomed();
    }
}

/// Before a call that no rollback undoes. If the server ends during this transaction, no backend repeats it, and the client is told that
/// its outcome is unknown.
pub fn before_external_effect() {
    before_execution();
    effects::note();
}

/// Remembers the command tag and row count of the last statement of a request.
///
/// # Safety
/// The query must be PostgreSQL's, with its plan and its executor state.
pub unsafe fn note_completion(query: *mut QueryDesc) {
    // SAFETY: see above.
    unsafe {
        effects::note_foreign_writes(&*(*query).estate);
        let tag = match (*query).operation {
            CmdType::CMD_INSERT => CommandTag::CMDTAG_INSERT,
            CmdType::CMD_UPDATE => CommandTag::CMDTAG_UPDATE,
            CmdType::CMD_DELETE => CommandTag::CMDTAG_DELETE,
            CmdType::CMD_MERGE => CommandTag::CMDTAG_MERGE,
            _ => CommandTag::CMDTAG_SELECT,
        };
        let (planned, text) = ((*query).plannedstmt, (*query).sourceText);
        if text == pg_sys::debug_query_string && (*planned).canSetTag && is_last(planned, text) {
            let rows = (*(*query).estate).es_processed;
            attachment::in_request(|attachment| attachment.completion = Some(Completion { tag, rows }));
        }
    }
}

/// Whether no other statement follows in the text. A commit after it is then all that is left to do.
///
/// # Safety
/// The statement must be PostgreSQL's, with its text.
unsafe fn is_last(statement: *const PlannedStmt, text: *const c_char) -> bool {
    // SAFETY: see above. A length of 0 means the rest of the text; a statement of a rule has no location.
    unsafe {
        let (location, length) = ((*statement).stmt_location, (*statement).stmt_len);
        let rest = (0..).map(|at| *text.offset((location + length) as isize + at) as u8);
        let is_blank = |byte: u8| byte == b';' || byte.is_ascii_whitespace();
        0 <= location && (length == 0 || rest.take_while(|byte| *byte != 0).all(is_blank))
    }
}

/// What is noted once a utility statement has succeeded. A rollback may free its own tree, so that is looked at before.
#[derive(Clone, Copy)]
pub struct Utility {
    effect: Effect,
    /// Its kind, if it is the last statement of the client's message.
    last_tag: Option<CommandTag::Type>,
}

/// A name that is absent stands for all.
#[derive(Clone, Copy)]
enum Effect {
    None,
    Prepare(&'static [u8]),
    Deallocate(Option<&'static [u8]>),
    Listen,
    DiscardSequences,
    DiscardAll,
    /// It writes tables without the executor, and they may be foreign.
    BulkWrite,
}

impl Utility {
    /// Before PostgreSQL executes it; `None` if the client is not attached.
    ///
    /// # Safety
    /// The arguments must be those of PostgreSQL's call, and the result must not outlive that.
    pub unsafe fn begin(planned: *const PlannedStmt, text: *const c_char, is_at_top: bool) -> Option<Utility> {
        // SAFETY: see above.
        unsafe { read_only::check_utility((*planned).utilityStmt) };
        attachment::in_request(|_| ())?;
        // SAFETY: see above; each cast follows the node's tag.
        unsafe {
            let statement = (*planned).utilityStmt;
            if (*statement).type_ == NodeTag::T_TransactionStmt {
                before_transaction_statement(*statement.cast());
            } else {
                before_execution();
                effects::note_utility(statement);
                attachment::with(|attachment| attachment.may_have_changed = true);
            }
            let name = |name: *mut c_char| (!name.is_null()).then(|| CStr::from_ptr(name).to_bytes());
            let effect = match (*statement).type_ {
                NodeTag::T_PrepareStmt => Effect::Prepare(name((*statement.cast::<pg_sys::PrepareStmt>()).name)?),
                NodeTag::T_DeallocateStmt => {
                    Effect::Deallocate(name((*statement.cast::<pg_sys::DeallocateStmt>()).name))
                }
                NodeTag::T_CopyStmt if (*statement.cast::<pg_sys::CopyStmt>()).is_from => Effect::BulkWrite,
                NodeTag::T_TruncateStmt => Effect::BulkWrite,
                NodeTag::T_ListenStmt => Effect::Listen,
                NodeTag::T_DiscardStmt => match (*statement.cast::<pg_sys::DiscardStmt>()).target {
                    DiscardMode::DISCARD_ALL => Effect::DiscardAll,
                    DiscardMode::DISCARD_SEQUENCES => Effect::DiscardSequences,
                    _ => Effect::None,
                },
                _ => Effect::None,
            };
            let last_tag = (is_at_top && is_last(planned, text)).then(|| pg_sys::CreateCommandTag(statement));
            Some(Utility { effect, last_tag })
        }
    }

    /// After PostgreSQL has executed it, and has perhaps said more in `completion`.
    pub fn end(self, completion: Option<&pg_sys::QueryCompletion>) {
        match self.effect {
            Effect::BulkWrite if libraries::has_postgres_fdw() => effects::note(),
            Effect::None | Effect::BulkWrite => {}
            Effect::Prepare(name) => prepared::note(name),
            Effect::Deallocate(name) => deallocate(name),
            Effect::Listen => drop(attachment::with(|attachment| {
                attachment.shared_state.set_pin(PinReason::Listen, true)
            })),
            Effect::DiscardSequences => discard_sequences(),
            Effect::DiscardAll => {
                discard_sequences();
                deallocate(None);
            }
        }
        if let Some((own_tag, completion)) = self.last_tag.zip(completion) {
            let is_said = completion.commandTag != CommandTag::CMDTAG_UNKNOWN;
            let (tag, rows) = (
                if is_said { completion.commandTag } else { own_tag },
                completion.nprocessed,
            );
            attachment::with(|attachment| attachment.completion = Some(Completion { tag, rows }));
        }
    }
}

fn before_transaction_statement(statement: pg_sys::TransactionStmt) {
    match statement.kind {
        // Another backend may do these two again.
        Kind::TRANS_STMT_BEGIN | Kind::TRANS_STMT_START => {
            attachment::with(|attachment| attachment.shared_state.note_block(true));
        }
        Kind::TRANS_STMT_ROLLBACK => drop(attachment::with(|attachment| {
            attachment.shared_state.note_block(statement.chain);
            // A chained transaction would lack the modes of the lost one.
            attachment.is_doomed &= statement.chain;
        })),
        Kind::TRANS_STMT_COMMIT | Kind::TRANS_STMT_PREPARE => {
            if attachment::with(|attachment| attachment.is_doomed) == Some(true) {
                // SAFETY: in a transaction block. The error that follows then ends it, as that of any commit does.
                unsafe { pg_sys::UserAbortTransactionBlock(false) };
            }
            attachment::with(|attachment| {
                attachment
                    .shared_state
                    .note_block(statement.chain && !attachment.is_doomed)
            });
            before_execution();
        }
        Kind::TRANS_STMT_COMMIT_PREPARED | Kind::TRANS_STMT_ROLLBACK_PREPARED => {
            before_execution();
            attachment::with(|attachment| attachment.shared_state.note_lasting());
        }
        _ => before_execution(),
    }
}

fn deallocate(name: Option<&[u8]>) {
    attachment::with(|attachment| match name {
        Some(name) => attachment.shared_state.forget_statement(name),
        None => attachment.shared_state.note(Change::Clear(Topic::Statement)),
    });
}

fn discard_sequences() {
    attachment::with(|attachment| std::mem::take(&mut attachment.sequences));
}

/// Records a commit in the shared state before it happens.
pub fn on_transaction_event(event: XactEvent::Type) {
    read_only::on_transaction_event(event);
    let is_commit = matches!(
        event,
        XactEvent::XACT_EVENT_PRE_COMMIT | XactEvent::XACT_EVENT_PRE_PREPARE
    );
    if is_commit && !own_transaction::is_under_way() {
        before_commit(event);
    }
}

fn before_commit(event: XactEvent::Type) {
    let Some((is_doomed, completion)) =
        attachment::in_request(|attachment| (attachment.is_doomed, attachment.completion.take()))
    else {
        return;
    };
    if is_doomed {
        refuse_doomed();
    }
    session::note_commit();
    let transaction = unguarded::GetTopFullTransactionIdIfAny().value;
    let has_written = transaction != 0;
    let writer_epoch = has_written
        .then(attachment::writer_epoch)
        .flatten()
        .filter(|_| event == XactEvent::XACT_EVENT_PRE_COMMIT);
    attachment::with(|attachment| match writer_epoch {
        Some(writer_epoch) => {
            let rest = completion.map_or(Rest::Unknown, Rest::Completion);
            let rest = if attachment.shared_state.is_at_sync() {
                Rest::Nothing
            } else {
                rest
            };
            attachment
                .shared_state
                .note_commit(writer_epoch.epoch, transaction, rest);
        }
        None if has_written || event == XactEvent::XACT_EVENT_PRE_PREPARE => attachment.shared_state.note_lasting(),
        None => {}
    });
}

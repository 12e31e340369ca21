//! A session that has begun on a reader or at a read-only endpoint stays read-only, also on the writer and when its reader is promoted.

use std::cell::Cell;

use pg_session::{Change, Session, Topic};

use super::attachment;
use crate::binding::PgSqlErrorCode;
use crate::binding::pg_sys::{self, Node, NodeTag, TransactionStmtKind, XactEvent};
use crate::server::process_local::ProcessLocal;
use crate::server::{errors, log_position, own_transaction, unguarded};
use crate::session::client_address;
use crate::version::login::triggers;

const NAME: &[u8] = b"read_only";

/// The state of a client without a shared state, such as one with TLS 1.2. Login event triggers may write, as for any other client.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Unattached {
    Unrestricted,
    InLogin,
    InTriggers,
    ReadOnly,
}

static UNATTACHED: ProcessLocal<Cell<Unattached>> = ProcessLocal(Cell::new(Unattached::Unrestricted));

/// A new client has logged in.
pub(super) fn note_login() {
    if client_address::take_read_only() || log_position::replayed().is_some() {
        attachment::with(|attachment| {
            attachment.is_read_only = true;
            attachment.shared_state.note(Change::Set(Topic::Identity, NAME, &[]));
        });
    }
}

/// A client that stays with this backend has been authenticated.
pub fn note_unattached_login() {
    if client_address::take_read_only() {
        UNATTACHED.set(Unattached::InLogin);
    }
}

pub(super) fn is_set_in(session: &Session<'_>) -> bool {
    session.get(Topic::Identity, NAME).is_some()
}

#[inline]
fn applies() -> bool {
    let is_read_only = attachment::in_request(|attachment| attachment.is_read_only) == Some(true);
    (is_read_only || UNATTACHED.get() == Unattached::ReadOnly) && !own_transaction::is_under_way()
}

/// Before each statement, so that no `SET TRANSACTION READ WRITE` lasts.
#[inline]
pub(super) fn enforce() {
    if applies() {
        // SAFETY: a plain variable of this process, which each transaction sets at its start.
        unsafe { pg_sys::XactReadOnly = true };
    }
}

/// Refuses the statements that a read-only transaction may run, but a reader may not.
///
/// # Safety
/// The node must be a utility statement.
pub(super) unsafe fn check_utility(statement: *mut Node) {
    // SAFETY: see above. The cast follows the node's tag.
    unsafe {
        match (*statement).type_ {
            NodeTag::T_AlterSystemStmt
            | NodeTag::T_ClusterStmt
            | NodeTag::T_NotifyStmt
            | NodeTag::T_ReindexStmt
            | NodeTag::T_VacuumStmt => check_write(),
            NodeTag::T_TransactionStmt => {
                if matches!(
                    (*statement.cast::<pg_sys::TransactionStmt>()).kind,
                    TransactionStmtKind::TRANS_STMT_COMMIT_PREPARED | TransactionStmtKind::TRANS_STMT_ROLLBACK_PREPARED
                ) {
                    check_write();
                }
            }
            _ => enforce(),
        }
    }
}

/// Refuses the commit of a write, because not every function that writes checks the transaction's mode.
pub(super) fn on_transaction_event(event: XactEvent::Type) {
    match (event, UNATTACHED.get()) {
        (XactEvent::XACT_EVENT_PRE_COMMIT | XactEvent::XACT_EVENT_PRE_PREPARE, _)
            if applies() && unguarded::GetTopFullTransactionIdIfAny().value != 0 =>
        {
            check_write();
        }
        (XactEvent::XACT_EVENT_COMMIT, Unattached::InLogin) if triggers::will_run() => {
            UNATTACHED.set(Unattached::InTriggers);
        }
        (XactEvent::XACT_EVENT_COMMIT, Unattached::InLogin | Unattached::InTriggers) => {
            UNATTACHED.set(Unattached::ReadOnly);
        }
        _ => {}
    }
}

/// Raises an error in such a session. On a reader, PostgreSQL has its own.
fn check_write() {
    if applies() && log_position::replayed().is_none() {
        let text = "this session began on a reader or at a reader endpoint, and is read-only".to_owned();
        errors::raise(
            PgSqlErrorCode::ERRCODE_READ_ONLY_SQL_TRANSACTION,
            text,
            "Use the cluster endpoint.",
        );
    }
}

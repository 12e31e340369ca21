//! A session that has begun on a reader stays read-only, also when it moves to the writer or its reader is promoted.

use pg_session::{Change, Session, Topic};

use super::attachment;
use crate::binding::PgSqlErrorCode;
use crate::binding::pg_sys::{self, NodeTag};
use crate::server::{errors, log_position, own_transaction};

const NAME: &[u8] = b"read_only";

/// A new client has logged in.
pub(super) fn note_login() {
    if log_position::replayed().is_some() {
        attachment::with(|attachment| {
            attachment.is_read_only = true;
            attachment.shared_state.note(Change::Set(Topic::Identity, NAME, &[]));
        });
    }
}

pub(super) fn is_set_in(session: &Session<'_>) -> bool {
    session.get(Topic::Identity, NAME).is_some()
}

#[inline]
fn applies() -> bool {
    attachment::in_request(|attachment| attachment.is_read_only) == Some(true) && !own_transaction::is_under_way()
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
pub(super) fn check_utility(kind: NodeTag) {
    if matches!(
        kind,
        NodeTag::T_AlterSystemStmt
            | NodeTag::T_ClusterStmt
            | NodeTag::T_NotifyStmt
            | NodeTag::T_ReindexStmt
            | NodeTag::T_VacuumStmt
    ) {
        check_write();
    }
}

/// Raises an error in such a session. On a reader, PostgreSQL has its own.
pub(super) fn check_write() {
    if applies() && log_position::replayed().is_none() {
        let text = "this session began on a reader, and is read-only".to_owned();
        errors::raise(
            PgSqlErrorCode::ERRCODE_READ_ONLY_SQL_TRANSACTION,
            text,
            "Use the cluster endpoint.",
        );
    }
}

//! Operations on the audit log, and the entries that record all operations.

mod chains;
pub(crate) mod recording;
mod sql;

use anyhow::Result;
use control_api::audit::AuditRequest;
use serde_json::Value;

use crate::context::Context;

pub(crate) fn dispatch(context: &Context<'_>, request: AuditRequest) -> Result<Value> {
    match request {
        AuditRequest::ListAuditEntries(request) => context.query(*request),
        AuditRequest::VerifyAuditLog(request) => context.query(*request),
        AuditRequest::ArchiveAuditLog(request) => context.change(*request),
        AuditRequest::SetSqlAudit(request) => context.change(*request),
    }
}

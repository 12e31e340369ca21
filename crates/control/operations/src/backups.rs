//! Operations on backups, snapshots and exports.

use anyhow::Result;
use control_api::backups::BackupRequest;
use serde_json::Value;

use crate::context::Context;

pub(crate) fn dispatch(_context: &Context<'_>, request: BackupRequest) -> Result<Value> {
    match request {}
}

//! Operations on backups, snapshots and exports.

pub(crate) mod automatic;
mod continuous;
mod default_store;
pub(crate) mod generated_key;
mod import;
mod listing;
mod pruning;
mod psql;
mod repository;
mod snapshot_copies;
mod snapshots;
mod table_export;
mod temporary_cluster;
mod verification;
mod wal_export;

use anyhow::Result;
use control_api::backups::BackupRequest;
use serde_json::Value;

use crate::context::Context;
use crate::stores;
pub(crate) use continuous::describe;

pub(crate) fn dispatch(context: &Context<'_>, request: BackupRequest) -> Result<Value> {
    stores::report_outages(context, || match request {
        BackupRequest::DescribeBackup(request) => context.query(*request),
        BackupRequest::ConfigureBackup(request) => context.change(*request),
        BackupRequest::BackUpNow(request) => context.change(*request),
        BackupRequest::VerifyBackup(request) => context.change(*request),
        BackupRequest::DisableBackup(request) => context.change(*request),
        BackupRequest::DescribeStores(request) => context.query(*request),
        BackupRequest::SetDefaultStore(request) => context.change(*request),
        BackupRequest::RememberStore(request) => context.change(*request),
        BackupRequest::ForgetStore(request) => context.change(*request),
        BackupRequest::BackUpToDefaultStore(request) => context.change(*request),
        BackupRequest::PruneRepository(request) => context.change(*request),
        BackupRequest::ListRepositories(request) => context.query(*request),
        BackupRequest::ListSnapshots(request) => context.query(*request),
        BackupRequest::CreateSnapshot(request) => context.change(*request),
        BackupRequest::RemoveSnapshot(request) => context.change(*request),
        BackupRequest::CopySnapshot(request) => context.change(*request),
        BackupRequest::ShareSnapshot(request) => context.change(*request),
        BackupRequest::ExportSnapshot(request) => context.change(*request),
        BackupRequest::ExportWal(request) => context.change(*request),
        BackupRequest::InspectDump(request) => context.query(*request),
        BackupRequest::ImportDump(request) => context.change(*request),
    })
}

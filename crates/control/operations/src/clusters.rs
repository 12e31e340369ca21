//! Operations on clusters, their jobs and the event log.

mod backtrack;
pub(crate) mod backup_state;
mod creation;
mod data_export;
mod description;
mod engine_upgrade;
pub(crate) mod first_restore;
mod group_backtrack;
pub mod jobs;
mod lifecycle;
mod reconfiguration;
pub(crate) mod restrictions;
pub(crate) mod surplus;
mod timelines;

use anyhow::Result;
use control_api::clusters::ClusterRequest;
use serde_json::Value;

use crate::context::Context;
pub(crate) use description::listed;
pub(crate) use lifecycle::{start_notices, wait_for_additional};

pub(crate) fn dispatch(context: &Context<'_>, request: ClusterRequest) -> Result<Value> {
    match request {
        ClusterRequest::ListClusters(request) => context.query(*request),
        ClusterRequest::DescribeCluster(request) => context.query(*request),
        ClusterRequest::DescribeBacktrackWindow(request) => context.query(*request),
        ClusterRequest::DescribeEngineUpgrades(request) => context.query(*request),
        ClusterRequest::ListTags(request) => context.query(*request),
        ClusterRequest::ListJobs(request) => context.query(*request),
        ClusterRequest::ListEvents(request) => context.query(*request),
        ClusterRequest::CreateCluster(request) => context.change(*request),
        ClusterRequest::CloneCluster(request) => context.change(*request),
        ClusterRequest::RestoreCluster(request) => context.change(*request),
        ClusterRequest::ExportDataDirectory(request) => context.change(*request),
        ClusterRequest::StartCluster(request) => context.change(*request),
        ClusterRequest::StopCluster(request) => context.change(*request),
        ClusterRequest::SetDeletionProtection(request) => context.change(*request),
        ClusterRequest::RemoveCluster(request) => context.change(*request),
        ClusterRequest::Backtrack(request) => context.change(*request),
        ClusterRequest::UpgradeEngine(request) => context.change(*request),
        ClusterRequest::RollBackEngineUpgrade(request) => context.change(*request),
        ClusterRequest::DiscardPreviousVolumes(request) => context.change(*request),
        ClusterRequest::ChangeTags(request) => context.change(*request),
    }
}

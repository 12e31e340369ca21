//! Operations on instances, endpoints, clients and daemons.

mod clients;
mod daemons;
mod endpoints;
mod failover;
mod password;
mod readers;
pub(crate) mod restart;
mod settings;
pub(crate) mod waiting;

use anyhow::Result;
use control_api::instances::InstanceRequest;
use serde_json::Value;

use crate::context::Context;
pub(crate) use waiting::{wait_for, wait_for_readers};

pub(crate) fn dispatch(context: &Context<'_>, request: InstanceRequest) -> Result<Value> {
    match request {
        InstanceRequest::ListReaders(request) => context.query(*request),
        InstanceRequest::AddReader(request) => context.change(*request),
        InstanceRequest::SetPromotionTier(request) => context.change(*request),
        InstanceRequest::RemoveReader(request) => context.change(*request),
        InstanceRequest::FailOver(request) => context.change(*request),
        InstanceRequest::ListEndpoints(request) => context.query(*request),
        InstanceRequest::AddEndpoint(request) => context.change(*request),
        InstanceRequest::ChangeEndpoint(request) => context.change(*request),
        InstanceRequest::RemoveEndpoint(request) => context.change(*request),
        InstanceRequest::NameInstance(request) => context.change(*request),
        InstanceRequest::SetProxyEndpoints(request) => context.change(*request),
        InstanceRequest::ListClients(request) => context.query(*request),
        InstanceRequest::TerminateClients(request) => context.change(*request),
        InstanceRequest::CheckSettings(request) => context.query(*request),
        InstanceRequest::RestoreSettings(request) => context.change(*request),
        InstanceRequest::ReloadSettings(request) => context.change(*request),
        InstanceRequest::ResetPassword(request) => context.change(*request),
        InstanceRequest::SetMasterUser(request) => context.change(*request),
        InstanceRequest::RotatePassword(request) => context.change(*request),
        InstanceRequest::RotateMasterPassword(request) => context.change(*request),
        InstanceRequest::GetPasswordSchedule(request) => context.query(*request),
        InstanceRequest::SetPasswordSchedule(request) => context.change(*request),
        InstanceRequest::RestartDaemons(request) => context.change(*request),
        InstanceRequest::KillDaemon(request) => context.change(*request),
        InstanceRequest::StopDaemon(request) => context.change(*request),
        InstanceRequest::StartDaemon(request) => context.change(*request),
        InstanceRequest::PauseDaemon(request) => context.change(*request),
        InstanceRequest::FailZone(request) => context.change(*request),
        InstanceRequest::RestoreZone(request) => context.change(*request),
    }
}

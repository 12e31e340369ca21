//! Operations on a host's directory and its configuration.

mod addresses;
mod allow_list;
pub(crate) mod config;
mod connection;
mod engines;
mod logs;
mod network;
pub(crate) mod processes;
mod start;
mod stop;
pub(crate) mod upgrade;
mod versions;

use anyhow::Result;
use control_api::hosts::HostRequest;
use serde_json::Value;

use crate::context::Context;
pub(crate) use start::daemon_user;

pub(crate) fn dispatch(context: &Context<'_>, request: HostRequest) -> Result<Value> {
    match request {
        HostRequest::PrepareAccount(request) => context.change(*request),
        HostRequest::StartHost(request) => context.change(*request),
        HostRequest::StopHost(request) => context.change(*request),
        HostRequest::Upgrade(request) => context.change(*request),
        HostRequest::ListConfig(request) => context.query(*request),
        HostRequest::GetConfig(request) => context.query(*request),
        HostRequest::SetConfig(request) => context.change(*request),
        HostRequest::ResetConfig(request) => context.change(*request),
        HostRequest::GetConnectionString(request) => context.query(*request),
        HostRequest::GetClientCommand(request) => context.query(*request),
        HostRequest::DiagnoseClient(request) => context.query(*request),
        HostRequest::ListLogFiles(request) => context.query(*request),
        HostRequest::ReadLog(request) => context.query(*request),
        HostRequest::FindLog(request) => context.query(*request),
        HostRequest::GetVersions(request) => context.query(*request),
        HostRequest::ListEngines(request) => context.query(*request),
        HostRequest::InstallEngine(request) => context.change(*request),
    }
}

//! Dispatches the requests that concern one cluster.

use anyhow::Result;
use cluster_config::setup::endpoints;
use cluster_records::layout::{Cluster, Exposure};
use daemon_clients::agent_protocol::AgentRequest;
use daemon_clients::auto_pause::refresh_proxy;
use serde_json::Value;

use super::processes::{down, kill, pause, start, stop, zone};
use super::state::{Agent, Shared};
use super::{backup, failover, password, password_rotation, readers, restart, storage};
use supervision::Process;

/// Carries out a request that concerns one cluster's daemons, or the host's if `agent` is the first cluster's.
pub(super) async fn carry_out(agent: &Shared, request: AgentRequest) -> Result<Value> {
    // These take an instance out of service without a plan and without a change of the cluster's file.
    if matches!(request, AgentRequest::Kill { .. } | AgentRequest::Pause { .. }) {
        refresh_proxy(&agent.borrow().layout);
    }
    match request {
        AgentRequest::Kill { name } => json(kill(agent, &name).await?),
        AgentRequest::Stop { name } => json(stop(agent, &name).await?),
        AgentRequest::Start { name } => json(start(agent, &name)?),
        AgentRequest::Restart { name } => json(restart::run(agent, &name).await?),
        AgentRequest::PasswordReset { password } => json(password::reset(agent, &password).await?),
        AgentRequest::PasswordRotate { request } => json(password_rotation::rotate(agent, request).await?),
        AgentRequest::PasswordSchedule { change } => json(password_rotation::set_schedule(agent, change).await?),
        AgentRequest::MasterPasswordRotate { request } => json(password_rotation::rotate_master(agent, request).await?),
        AgentRequest::AdministratorRecord => json(password::record_administrator(agent).await?),
        AgentRequest::Upgrade { request } => json(super::upgrade::carry_out(agent, request).await?),
        AgentRequest::Keys { request } => json(super::key_rotation::carry_out(agent, request).await?),
        AgentRequest::Pause { name } => json(pause(agent, &name).await?),
        AgentRequest::AzFail { zone: name } => json(zone(agent, &name, true)?),
        AgentRequest::AzRestore { zone: name } => json(zone(agent, &name, false)?),
        AgentRequest::Failover { to } => json(failover::on_request(agent, to).await?),
        AgentRequest::ReaderAdd { tier, host } => json(readers::add(&mut agent.borrow_mut(), tier, host.as_deref())?),
        AgentRequest::ReaderRemove { name } => {
            readers::require_removable(&agent.borrow(), &name)?;
            stop(agent, &name).await?;
            json(readers::remove(&mut agent.borrow_mut(), &name)?)
        }
        AgentRequest::AutoscalingSet { policy } => json(readers::set_autoscaling(&mut agent.borrow_mut(), policy)?),
        AgentRequest::AutoscalingStatus => json(agent.borrow().autoscaling.clone().unwrap_or_default()),
        AgentRequest::ReaderLoad => json(super::reader_load::of_this_host(agent).await?),
        AgentRequest::EndpointAdd { name, members, kind } => {
            change(agent, |cluster| endpoints::add(cluster, &name, &members, kind))
        }
        AgentRequest::EndpointChange { name, members, kind } => json(readers::change_endpoint(
            &mut agent.borrow_mut(),
            &name,
            &members,
            kind,
        )?),
        AgentRequest::EndpointAllow { list } => json(readers::set_allow_list(&mut agent.borrow_mut(), &list)?),
        AgentRequest::EndpointPort { port } => expose(agent, |exposure| exposure.port = port),
        AgentRequest::PublicAccess { is_enabled } => expose(agent, |exposure| exposure.is_private = !is_enabled),
        AgentRequest::ProxyEndpoints { endpoints } => {
            change(agent, |cluster| endpoints::set_proxies(cluster, &endpoints))
        }
        AgentRequest::InstanceName { name, identifier } => change(agent, |cluster| {
            endpoints::name_instance(cluster, &name, identifier.as_deref())
        }),
        AgentRequest::PublishAddresses => json(super::addresses::catch_up(agent).await?),
        AgentRequest::EndpointRemove { name } => json(readers::remove_endpoint(&mut agent.borrow_mut(), &name)?),
        AgentRequest::Tag { change } => json(agent.borrow_mut().change(|cluster| cluster.change_tags(&change))?),
        AgentRequest::DeletionProtection { is_enabled } => json(protect(&mut agent.borrow_mut(), is_enabled)?),
        AgentRequest::FollowEngineVersion => json(super::engine_version::follow(agent).await?),
        AgentRequest::PromotionTier { name, tier } => {
            json(agent.borrow_mut().change(|cluster| cluster.set_tier(&name, tier))?)
        }
        AgentRequest::StorageAdd { zone, disk } => json(storage::add(agent, zone.as_deref(), disk.as_deref())?),
        AgentRequest::StorageRemove { name } => json(storage::remove(agent, &name).await?),
        AgentRequest::BackupTo { settings } => json(change_backup(agent, backup::begin(agent, *settings)).await?),
        AgentRequest::SynchronizeSettings => json(super::settings::exchange(agent).await?),
        AgentRequest::FindFile { path } => json(super::blocking::run(move || Ok(path.exists())).await?),
        AgentRequest::FindProcess { token } => {
            json(Process::from_token(&token, agent.borrow().layout.directory()).is_some())
        }
        AgentRequest::Restore { way } => json(backup::keep_source(agent, *way).await?),
        AgentRequest::BackupOff => json(change_backup(agent, backup::end(agent)).await?),
        AgentRequest::Down => json(down(agent).await?),
        AgentRequest::List
        | AgentRequest::Refresh
        | AgentRequest::Reports
        | AgentRequest::CapacitySet { .. }
        | AgentRequest::CapacityReports
        | AgentRequest::ClusterAdd { .. }
        | AgentRequest::ClusterStart { .. }
        | AgentRequest::ClusterStop { .. }
        | AgentRequest::ClusterRemove { .. } => unreachable!("the callers handle these"),
    }
}

fn change<T: serde::Serialize>(agent: &Shared, change: impl FnMut(&mut Cluster) -> Result<T>) -> Result<Value> {
    json(agent.borrow_mut().change(change)?)
}

fn expose(agent: &Shared, set: impl Fn(&mut Exposure)) -> Result<Value> {
    change(agent, |cluster| {
        set(&mut cluster.exposure);
        Ok(())
    })
}

fn protect(agent: &mut Agent, is_enabled: bool) -> Result<()> {
    let name = agent.layout.name().to_owned();
    agent.change(|cluster| cluster.set_deletion_protection(&name, is_enabled))
}

/// No backup process is assigned during the change, which ends the process and decides whether there is a next one.
async fn change_backup<T>(agent: &Shared, change: impl Future<Output = T>) -> T {
    agent.borrow_mut().backup_changes_count += 1;
    let outcome = change.await;
    agent.borrow_mut().backup_changes_count -= 1;
    outcome
}

pub(super) fn json(result: impl serde::Serialize) -> Result<Value> {
    Ok(serde_json::to_value(result)?)
}

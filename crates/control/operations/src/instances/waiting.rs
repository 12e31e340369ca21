//! Waits until instances are available in a role.

use std::time::Duration;

use anyhow::{Context, Result};
use cluster_config::engines;
use cluster_records::global;
use cluster_records::layout::{Cluster, Layout};
use compute::status::{InstanceStatus, Role};
use control_api::{Error, ErrorCode, error, fail};
use daemon_clients::probe::instance_status_blocking;
use daemon_clients::wait::Wait;
use daemons::members;
use supervision::Listener;

/// How long an operation waits for an instance. The instance itself keeps trying.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// The same for the writer after a failover, which may have to recover from a crash.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(180);

/// How long the proxy takes at most to notice a change of the instances or the endpoints.
pub(crate) const PROXY_DELAY: Duration = members::PAUSE.saturating_mul(2);

/// Waits until these readers are available, and the endpoints have had the time to notice it.
pub(crate) fn wait_for_readers<'a>(layout: &Layout, names: impl IntoIterator<Item = &'a str>) -> Result<()> {
    let mut names = names.into_iter().peekable();
    if names.peek().is_some() {
        let role = if Cluster::load(layout)?.has_several_writers() {
            Role::Writer
        } else {
            Role::Reader
        };
        names.try_for_each(|name| wait_for(layout, name, role))?;
        std::thread::sleep(PROXY_DELAY);
    }
    Ok(())
}

/// Waits until an instance is available in this role.
pub(crate) fn wait_for(layout: &Layout, name: &str, role: Role) -> Result<()> {
    wait_until(layout, name, role, READY_TIMEOUT, InstanceStatus::accepts_clients)
}

/// Waits until an instance is the writer, and commits.
pub(crate) fn wait_for_commits(layout: &Layout, name: &str) -> Result<()> {
    wait_until(layout, name, Role::Writer, FAILOVER_TIMEOUT, |status| {
        status.is_paused || (status.accepts_clients() && members::is_working_writer(status))
    })
}

fn wait_until(
    layout: &Layout,
    name: &str,
    role: Role,
    limit: Duration,
    is_ready: impl Fn(&InstanceStatus) -> bool,
) -> Result<()> {
    let wait = Wait::up_to(limit);
    loop {
        let answer = instance_status_blocking(layout, name);
        if let Ok(status) = &answer {
            if status.role == Some(role) && is_ready(status) {
                return Ok(());
            }
            if let Some(failure) = &status.failure {
                return Err(start_failure(name, failure).into());
            }
            if (role, status.role) == (Role::Writer, Some(Role::Reader))
                && Cluster::load(layout)?.readers().any(|reader| reader.name == name)
            {
                fail!(InvalidState, "another failover has replaced {name}"; "`borealis status` shows the writer");
            }
        }
        if !wait.pause() {
            let timeout = error!(Timeout, "{name} is not available yet, and keeps trying to start";
                "`borealis status` shows what is missing, and `borealis logs {name}` shows why");
            answer.context(timeout.clone())?;
            return Err(timeout.into());
        }
    }
}

/// Whether the cluster endpoint on this host answers. A greeting would resume a paused cluster, and that of a secondary depends on
/// another region, so their ports only have to be open.
pub(crate) fn is_endpoint_ready(cluster: &Cluster, is_paused: bool) -> Result<bool> {
    let primary = cluster
        .layout
        .as_ref()
        .map(global::other_primary)
        .transpose()?
        .flatten();
    match is_paused || primary.is_some() {
        true => Ok(Listener::at(([127, 0, 0, 1], cluster.port).into())?.is_some()),
        false => engines::of(cluster.engine).answers(cluster.port),
    }
}

/// The error for an instance that reports why its server cannot start.
pub(super) fn start_failure(name: &str, failure: &str) -> Error {
    let text = format!("{name} does not start: {failure}");
    Error::from_text(ErrorCode::InvalidConfiguration, &text)
}

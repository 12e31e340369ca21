//! Waiting for the start of one of several hosts.
//!
//! Invariant: the state of other hosts never fails the start, because they may need this one to form a quorum.

use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_config::desired::settings;
use cluster_records::global;
use cluster_records::hosts::{self, Hosts};
use cluster_records::layout::{Cluster, Layout};
use control_api::hosts::{AdditionalCluster, RunningHost};
use control_api::membership::HostRole;
use daemon_clients::keys::{self, KeyState};
use daemon_clients::wait::Wait;
use daemon_clients::{daemon, probe};

use super::systemd;
use crate::context::{Context, block_on};
use crate::instances::waiting::is_endpoint_ready;
use crate::membership::listing;

/// How long the start waits while a majority of the hosts answers.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// The same while it does not.
const MINORITY_TIMEOUT: Duration = Duration::from_secs(10);

/// Waits until this host serves, or reports why it does not yet. Returns `false` if the wait was interrupted.
pub(super) fn wait_until_ready(context: &Context<'_>, is_interrupted: impl Fn() -> bool) -> Result<bool> {
    let (home, wait) = (context.home, Wait::indefinitely().with_costly_probes());
    systemd::extend_timeout(context, 2 * READY_TIMEOUT);
    while !is_interrupted() {
        let hosts = Hosts::load(home)?.context("hosts.json has disappeared")?;
        let Some(mut obstacle) = obstacle(home, &hosts)? else {
            return Ok(true);
        };
        if is_seeding(home)? {
            context.note("the seeding continues in the background, and `borealis global` shows its progress");
            return Ok(true);
        }
        if MINORITY_TIMEOUT < wait.elapsed() {
            let reachable = block_on(listing::reachable(home, &hosts))?;
            let silent = Vec::from_iter(hosts.members.keys().filter(|name| !reachable.contains(*name)).cloned());
            if !silent.is_empty() {
                obstacle += &format!(", and there is no answer from {}", silent.join(", "));
            }
            let lacks_keys = matches!(keys::current(home)?, KeyState::Waiting(_)) && keys::master_key(home)?.is_some();
            if lacks_keys || reachable.len() <= silent.len() || READY_TIMEOUT < wait.elapsed() {
                context.warn(format!(
                    "{obstacle}; the start continues in the background, and `borealis status` shows its state"
                ));
                return Ok(true);
            }
        }
        wait.pause();
    }
    Ok(false)
}

/// The host and the endpoints whose passwords it has.
pub(super) fn describe(home: &Layout, hosts: Hosts) -> Result<RunningHost> {
    let mut host = RunningHost {
        directory: home.directory().to_owned(),
        host: Some(hosts.own),
        ..RunningHost::default()
    };
    for (layout, cluster) in home.clusters()? {
        if !cluster.exists() || !cluster.serves() || !settings::is_complete(&layout, &cluster)? {
            continue;
        }
        let (name, url) = (layout.name().to_owned(), layout.url(cluster.port)?);
        if layout.is_home() {
            host.cluster_endpoint = Some(url);
            host.reader_endpoint = cluster.reader_port.map(|port| home.url(port)).transpose()?;
        } else {
            host.additional_clusters.push(AdditionalCluster { name, url });
        }
    }
    Ok(host)
}

/// Whether `main` is a secondary that has no volume yet. Its seeding may take hours, or wait for the primary.
fn is_seeding(home: &Layout) -> Result<bool> {
    if global::other_primary(home)?.is_none() {
        return Ok(false);
    }
    // The control process may still be starting.
    Ok(matches!(block_on(probe::descriptor(&home.control())), Ok(None)))
}

/// Why the host does not serve `main` yet.
fn obstacle(home: &Layout, hosts: &Hosts) -> Result<Option<String>> {
    let (cluster, daemons) = (Cluster::load(home)?, daemon::list(home)?);
    if !cluster.exists() || !cluster.serves() {
        return Ok(None);
    }
    if let KeyState::Waiting(why) = keys::current(home)? {
        return Ok(Some(format!("this host is {}", why.message)));
    }
    if !settings::is_complete(home, &cluster)? {
        return Ok(Some("the cluster's settings have not arrived".to_owned()));
    }
    let is_stopped = |name: &str| daemons.iter().any(|daemon| daemon.name == name && !daemon.is_enabled());
    let readers = cluster
        .readers()
        .filter(|reader| hosts::is_local(Some(hosts), &reader.host) && !is_stopped(&reader.name));
    let mut is_paused = false;
    for name in cluster
        .writer()
        .into_iter()
        .chain(readers)
        .map(|instance| &instance.name)
    {
        // An instance that does not answer is still starting.
        let status = probe::instance_status_blocking(home, name).unwrap_or_default();
        is_paused |= status.is_paused;
        if !status.accepts_clients() {
            let reason = status.failure.map_or(String::new(), |failure| format!(" ({failure})"));
            return Ok(Some(format!("{name} is not available{reason}")));
        }
    }
    let is_awaited = hosts.has_role(HostRole::Endpoint) && !is_endpoint_ready(&cluster, is_paused)?;
    Ok(is_awaited.then(|| "this host's endpoint does not answer".to_owned()))
}

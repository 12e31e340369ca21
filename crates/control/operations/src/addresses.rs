//! Brings what follows from the endpoints' own addresses up to date on this host. Every function blocks, and can be repeated.

use std::os::unix::fs::PermissionsExt;

use anyhow::{Context, Result};
use cluster_config::maintenance;
use cluster_config::setup::certificates;
use cluster_records::addresses::{self, AddressBook};
use cluster_records::files::make_folder;
use cluster_records::hosts::{self, Hosts};
use cluster_records::layout::{Cluster, Layout, write_atomically};
use compute::status::{InstanceState, InstanceStatus};
use daemon_clients::auto_pause::refresh_proxy;
use daemon_clients::probe;

use crate::context::block_on;

/// The folder of the hosts file, which a DNS server can watch.
const DNS_FOLDER: &str = "dns";

/// Assigns the addresses of the range, and writes the hosts file and the certificate. Returns whether the certificate has changed.
pub fn publish(home: &Layout) -> Result<bool> {
    let mut book = AddressBook::load(home, home.network()?)?;
    book.assign(home, &[])?;
    if book.network.range().is_some() {
        home.clusters()?.iter().for_each(|(layout, _)| refresh_proxy(layout));
    }
    if book.network.domain().is_some() {
        write_hosts_file(home, &mut book)?;
    }
    Ok(certificates::update(home, &book.network, Hosts::load(home)?.as_ref())?.is_reissued)
}

/// Makes a cluster's servers on this host read their certificate, their access rules and their identifiers again. `reloaded` has the
/// IDs of those that have done so. Returns `false` while one is starting, perhaps with the old ones.
pub fn reload_servers(layout: &Layout, reloaded: &mut Vec<String>) -> Result<bool> {
    let (cluster, hosts, mut is_complete) = (Cluster::load(layout)?, Hosts::load(layout)?, true);
    for instance in &cluster.instances {
        if instance.retired
            || !hosts::is_local(hosts.as_ref(), &instance.host)
            || reloaded.contains(&instance.identity.id)
        {
            continue;
        }
        match probe::instance_status_blocking(layout, &instance.name).map(server_state) {
            Ok(InstanceState::Available) => {
                block_on(maintenance::ask::<()>(
                    layout,
                    &instance.name,
                    maintenance::Request::Reload,
                ))?;
                reloaded.push(instance.identity.id.clone());
            }
            Ok(InstanceState::Stopped) | Err(probe::ProbeError::NotRunning) => {}
            Ok(InstanceState::Starting) | Err(_) => is_complete = false,
        }
    }
    Ok(is_complete)
}

/// A receiver has no server, and a paused instance starts its next one with the present files.
fn server_state(status: InstanceStatus) -> InstanceState {
    if status.is_receiver || status.is_paused {
        InstanceState::Stopped
    } else {
        status.state
    }
}

/// The file contains no secret, and a DNS server has another user.
fn write_hosts_file(home: &Layout, book: &mut AddressBook) -> Result<()> {
    let _lock = addresses::lock(home)?;
    book.refresh(home)?;
    let folder = home.directory().join(DNS_FOLDER);
    let (file, text) = (folder.join("hosts"), book.hosts_file(&addresses::all(home)?));
    make_folder(&folder)?;
    if std::fs::read_to_string(&file).ok().as_ref() != Some(&text) {
        write_atomically(&file, text.as_bytes())?;
    }
    for (path, mode) in [(&folder, 0o755), (&file, 0o644)] {
        std::fs::set_permissions(path, PermissionsExt::from_mode(mode))
            .with_context(|| format!("open {} to others", path.display()))?;
    }
    Ok(())
}

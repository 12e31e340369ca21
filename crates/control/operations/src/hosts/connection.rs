//! Connection strings, and the engine's own client.

use anyhow::Result;
use cluster_config::engines::{self, RemoteEndpoint};
use cluster_config::setup::certificates::AUTHORITY_FILE;
use cluster_records::engine_name::{EngineFacts, Feature};
use cluster_records::hosts::Hosts;
use cluster_records::layout::{Cluster, Layout};
use compute_postgresql::config::CERTIFICATES_FOLDER;
use control_api::fail;
use control_api::hosts::{ClientCommand, ConnectionString, DiagnoseClient, GetClientCommand, GetConnectionString};
use control_api::membership::HostRole;
use daemon_clients::daemon::refuse_unknown_listener;

use crate::context::{Context, Query, block_on};
use crate::membership::listing;

impl Query for GetConnectionString {
    fn run(self, context: &Context<'_>) -> Result<ConnectionString> {
        let layout = context.layout()?;
        let cluster = Cluster::load(&layout)?;
        let mut ports = vec![("cluster", cluster.port)];
        ports.extend(cluster.reader_port.map(|port| ("reader", port)));
        ports.extend(
            cluster
                .endpoints
                .iter()
                .map(|custom| (custom.name.as_str(), custom.port)),
        );
        let of_instance = cluster
            .instance_called(&self.endpoint)
            .and_then(|one| cluster.instance_endpoint(one));
        ports.extend(of_instance.map(|entry| (self.endpoint.as_str(), entry.port)));
        let Some(&(_, port)) = ports.iter().find(|(name, _)| *name == self.endpoint) else {
            let names: Vec<&str> = ports.iter().map(|(name, _)| *name).collect();
            fail!(NotFound, "there is no endpoint {:?}", self.endpoint; "name one of: {}", names.join(", "));
        };
        Ok(ConnectionString {
            endpoint: self.endpoint,
            url: layout.url(port)?,
            port,
            password: layout.password()?,
        })
    }
}

impl Query for GetClientCommand {
    fn run(self, context: &Context<'_>) -> Result<ClientCommand> {
        let layout = context.layout()?;
        let cluster = Cluster::load(&layout)?;
        if self.requires_psql {
            cluster.engine.require(Feature::Psql)?;
        }
        let remote = remote_endpoint(context.home)?;
        if remote.is_none() {
            refuse_unknown_listener(&layout, cluster.port)?;
        }
        Ok(engines::of(cluster.engine).client(
            &layout,
            &cluster,
            remote.as_ref(),
            &layout.administrator()?,
            &layout.password()?,
        ))
    }
}

impl Query for DiagnoseClient {
    fn run(self, context: &Context<'_>) -> Result<Option<String>> {
        let cluster = Cluster::load(&context.layout()?)?;
        if Hosts::load(context.home)?.is_some_and(|hosts| !hosts.runs_proxies()) {
            return Ok(None);
        }
        let hint = engines::of(cluster.engine).client_hint(cluster.port, self.exit_code)?;
        Ok(hint.map(str::to_owned))
    }
}

/// An endpoint on a host that answers, if this host has none.
fn remote_endpoint(home: &Layout) -> Result<Option<RemoteEndpoint>> {
    let Some(hosts) = Hosts::load(home)?.filter(|hosts| !hosts.runs_proxies()) else {
        return Ok(None);
    };
    let reachable = block_on(listing::reachable(home, &hosts))?;
    let Some((_, host)) = hosts
        .others()
        .find(|(name, host)| reachable.contains(*name) && host.roles.contains(&HostRole::Endpoint))
    else {
        fail!(Unavailable, "no host with an endpoint answers"; "`borealis host list` shows the hosts");
    };
    Ok(Some(RemoteEndpoint {
        address: host.address.clone(),
        authority: home
            .directory()
            .join(CERTIFICATES_FOLDER)
            .join(AUTHORITY_FILE)
            .display()
            .to_string(),
    }))
}

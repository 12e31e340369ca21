//! Connection strings, and the engine's own client.

use std::net::SocketAddr;

use anyhow::{Context as _, Result};
use cluster_config::engine_name::{EngineFacts, Feature};
use cluster_config::engines;
use cluster_config::layout::{Cluster, Layout};
use control_api::hosts::{ClientCommand, ConnectionString, DiagnoseClient, GetClientCommand, GetConnectionString};
use control_api::{fail, require};
use supervision::{Listener, Process};

use crate::context::{Context, Query};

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
        refuse_unknown_listener(&layout, cluster.port)?;
        Ok(engines::of(cluster.engine).client(cluster.port, &layout.password()?))
    }
}

impl Query for DiagnoseClient {
    fn run(self, context: &Context<'_>) -> Result<Option<String>> {
        let cluster = Cluster::load(&context.layout()?)?;
        let hint = engines::of(cluster.engine).client_hint(cluster.port, self.exit_code)?;
        Ok(hint.map(str::to_owned))
    }
}

/// Fails if a process other than the proxy has the port, because it could ask the client for the password.
fn refuse_unknown_listener(layout: &Layout, port: u16) -> Result<()> {
    let address = SocketAddr::from(([127, 0, 0, 1], port));
    let proxy = Process::from_file(&layout.pid_file("proxy"), layout.directory());
    let is_proxy = |listener: Listener| proxy.is_some_and(|proxy| listener.is_held_by(proxy.pid()));
    let listener = Listener::at(address).with_context(|| format!("find the listener on {address}"))?;
    require!(listener.is_none_or(is_proxy), InvalidState,
        "port {port} belongs to another process, not to this cluster's endpoint";
        "`borealis status` shows what runs, and `borealis logs proxy` why the endpoint does not");
    Ok(())
}

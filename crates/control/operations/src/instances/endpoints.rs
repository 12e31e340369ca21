//! Lists the endpoints, and adds, changes and removes custom ones.

use std::collections::BTreeMap;

use anyhow::Result;
use cluster_records::addresses::{AddressBook, OwnAddress};
use cluster_records::layout::{Cluster, EndpointEntry, InstanceEntry, Layout, Selection};
use cluster_records::network::bracketed;
use cluster_records::validation;
use control_api::Plan;
use control_api::instances::{
    AddEndpoint, ChangeEndpoint, Endpoint, ListEndpoints, NameInstance, Named, RemoveEndpoint, Removed,
    SetProxyEndpoints,
};
use daemon_clients::agent_protocol::{self, AgentRequest};
use daemon_clients::{daemon, writers};

use super::waiting::PROXY_DELAY;
use crate::context::{Change, Context, Query, block_on};

impl Query for ListEndpoints {
    fn run(self, context: &Context<'_>) -> Result<Vec<Endpoint>> {
        let layout = context.layout()?;
        let cluster = Cluster::load(&layout)?;
        let mut endpoints = vec![built_in(
            &layout,
            &cluster,
            "cluster",
            cluster.port,
            &cluster.writer_address(),
            cluster.writer(),
        )?];
        if cluster.has_several_writers() {
            endpoints[0].instances = block_on(async { Ok(Vec::from_iter(writers::leading(&layout, &cluster).await)) })?;
        }
        if let Some(primary) = cluster_records::global::other_primary(&layout)? {
            endpoints[0].instances = vec![format!("{primary}/writer")];
        }
        if let Some(port) = cluster.reader_port {
            endpoints.push(built_in(
                &layout,
                &cluster,
                "reader",
                port,
                &cluster.reader_address(),
                cluster.readers(),
            )?);
        }
        for entry in &cluster.endpoints {
            endpoints.push(custom(&layout, &cluster, entry)?);
        }
        Ok(endpoints)
    }
}

impl Change for AddEndpoint {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let layout = context.layout()?;
        validation::check_new_endpoint(&Cluster::load(&layout)?, &self.name, &selection(self), self.kind)?;
        daemon::list(&layout)?;
        let members = match (self.is_exclusion, self.instances.join(", ")) {
            (false, names) => names,
            (true, names) if names.is_empty() => "all instances".to_owned(),
            (true, names) => format!("all instances except {names}"),
        };
        Ok(Plan::new(format!("add the endpoint {} for {members}", self.name)))
    }

    fn apply(self, context: &Context<'_>) -> Result<Endpoint> {
        let (layout, name, members) = (context.layout()?, self.name.clone(), selection(&self));
        validation::check_new_endpoint(&Cluster::load(&layout)?, &name, &members, self.kind)?;
        agent_protocol::ask::<u16>(
            &layout,
            AgentRequest::EndpointAdd {
                name,
                members,
                kind: self.kind,
            },
        )?;
        serve_addresses(context, &layout);
        describe(&layout, &self.name)
    }
}

impl Change for ChangeEndpoint {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let (layout, ChangeEndpoint(wanted)) = (context.layout()?, self);
        validation::check_changed_endpoint(&Cluster::load(&layout)?, &wanted.name, &selection(wanted), wanted.kind)?;
        daemon::list(&layout)?;
        Ok(Plan::new(format!(
            "change the instances of the endpoint {}",
            wanted.name
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<Endpoint> {
        let (layout, ChangeEndpoint(wanted)) = (context.layout()?, self);
        let (name, members, kind) = (wanted.name.clone(), selection(&wanted), wanted.kind);
        agent_protocol::ask::<()>(&layout, AgentRequest::EndpointChange { name, members, kind })?;
        std::thread::sleep(PROXY_DELAY);
        describe(&layout, &wanted.name)
    }
}

impl Change for RemoveEndpoint {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let layout = context.layout()?;
        let port = validation::custom_endpoint(&Cluster::load(&layout)?, &self.name)?.port;
        daemon::list(&layout)?;
        Ok(
            Plan::new(format!("remove the endpoint {}", self.name)).with_consequence(format!(
                "Clients can no longer connect to port {port}, and a new endpoint of this name may get another port."
            )),
        )
    }

    fn apply(self, context: &Context<'_>) -> Result<Removed> {
        let layout = context.layout()?;
        let EndpointEntry { name, identity, .. } =
            validation::custom_endpoint(&Cluster::load(&layout)?, &self.name)?.clone();
        agent_protocol::ask::<()>(&layout, AgentRequest::EndpointRemove { name })?;
        Ok(Removed {
            name: self.name,
            id: identity.id,
            tags: identity.tags,
        })
    }
}

impl Change for NameInstance {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        Cluster::load(&context.layout()?)?.instance_mut(&self.name)?;
        Ok(Plan::new(format!("change the identifier of {}", self.name)))
    }

    fn apply(self, context: &Context<'_>) -> Result<Named> {
        let (layout, name, identifier) = (context.layout()?, self.name.clone(), self.identifier);
        agent_protocol::ask::<()>(&layout, AgentRequest::InstanceName { name, identifier })?;
        serve_addresses(context, &layout);
        Ok(Named { name: self.name })
    }
}

impl Change for SetProxyEndpoints {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        daemon::list(&context.layout()?)?;
        Ok(Plan::new("replace the endpoints of the DB proxies"))
    }

    fn apply(self, context: &Context<'_>) -> Result<Named> {
        let (layout, endpoints) = (context.layout()?, self.endpoints);
        agent_protocol::ask::<()>(&layout, AgentRequest::ProxyEndpoints { endpoints })?;
        serve_addresses(context, &layout);
        Ok(Named {
            name: layout.name().to_owned(),
        })
    }
}

/// Returns when this host's proxy and certificate have the cluster's new addresses. The agents complete what fails here.
fn serve_addresses(context: &Context<'_>, layout: &Layout) {
    // The caller may be root, whose files the daemons could not read.
    if let Err(error) = agent_protocol::ask::<()>(layout, AgentRequest::PublishAddresses) {
        context.warn(format!(
            "the servers' certificate does not name the new address yet: {error:#}"
        ));
    }
    std::thread::sleep(PROXY_DELAY);
}

fn describe(layout: &Layout, name: &str) -> Result<Endpoint> {
    let cluster = Cluster::load(layout)?;
    custom(layout, &cluster, validation::custom_endpoint(&cluster, name)?)
}

fn selection(request: &AddEndpoint) -> Selection {
    match request.is_exclusion {
        true => Selection::Except(request.instances.clone()),
        false => Selection::Only(request.instances.clone()),
    }
}

fn built_in<'a>(
    layout: &Layout,
    cluster: &Cluster,
    name: &str,
    port: u16,
    address: &OwnAddress,
    members: impl IntoIterator<Item = &'a InstanceEntry>,
) -> Result<Endpoint> {
    let host = AddressBook::load(layout, layout.network()?)?.host(address);
    Ok(Endpoint {
        own_address: format!("{}:{}", bracketed(&host), cluster.endpoint_port()),
        name: name.to_owned(),
        id: None,
        tags: BTreeMap::new(),
        url: layout.url(port)?,
        port,
        instances: members.into_iter().map(|member| member.name.clone()).collect(),
    })
}

fn custom(layout: &Layout, cluster: &Cluster, entry: &EndpointEntry) -> Result<Endpoint> {
    let is_member = |instance: &&InstanceEntry| entry.includes(instance);
    Ok(Endpoint {
        id: Some(entry.identity.id.clone()),
        tags: entry.identity.tags.clone(),
        ..built_in(
            layout,
            cluster,
            &entry.name,
            entry.port,
            &cluster.endpoint_address(entry),
            cluster.instances.iter().filter(is_member),
        )?
    })
}

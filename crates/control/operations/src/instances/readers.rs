//! Lists, adds and removes readers.

use anyhow::{Context as _, Result};
use cluster_records::engine_name::EngineFacts;
use cluster_records::hosts::{self, FIRST_HOST, Hosts};
use cluster_records::layout::{Cluster, InstanceEntry, Layout, USUAL_TIER};
use cluster_records::validation;
use control_api::instances::{
    AddReader, ListReaders, Named, Reader, ReaderAdded, RemoveReader, Removed, SetPromotionTier,
};
use control_api::membership::HostRole;
use control_api::{Plan, error, require};
use daemon_clients::agent_protocol::{self, AgentRequest};
use daemon_clients::{daemon, probe};

use super::waiting::wait_for_readers;
use crate::context::{Change, Context, Query};

impl Query for ListReaders {
    fn run(self, context: &Context<'_>) -> Result<Vec<Reader>> {
        let (layout, cluster) = load(context)?;
        let daemons = daemon::observe(&layout)?.daemons;
        let describe = |entry: &InstanceEntry| {
            let listed = daemons.iter().find(|daemon| daemon.name == entry.name);
            describe(&layout, entry, listed.filter(|_| !cluster.is_stopped))
        };
        cluster
            .readers()
            .filter(|one| cluster.is_reader(one))
            .map(describe)
            .collect()
    }
}

impl Change for AddReader {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let (layout, cluster) = load(context)?;
        validation::check_new_reader(&cluster, self.tier)?;
        self.host.iter().try_for_each(|name| check_host(&layout, name))?;
        daemon::list(&layout)?;
        let tier = self.tier.unwrap_or(USUAL_TIER);
        Ok(Plan::new(match cluster.engine.facts().promotes_readers {
            true => format!("add a reader in promotion tier {tier}"),
            false => "add a reader, and restart the writer unless it has a binlog for readers".to_owned(),
        }))
    }

    fn apply(self, context: &Context<'_>) -> Result<ReaderAdded> {
        let (layout, cluster) = load(context)?;
        validation::check_new_reader(&cluster, self.tier)?;
        self.host.iter().try_for_each(|name| check_host(&layout, name))?;
        let name: String = agent_protocol::ask(
            &layout,
            AgentRequest::ReaderAdd {
                tier: self.tier,
                host: self.host,
            },
        )?;
        wait_for_readers(&layout, [name.as_str()])?;

        let (cluster, daemons) = (Cluster::load(&layout)?, daemon::list(&layout)?);
        let entry = cluster.instances.iter().find(|entry| entry.name == name);
        let entry = entry.ok_or_else(|| error!(NotFound, "{name} was removed meanwhile"))?;
        let port = cluster.reader_port.context("the cluster has no reader endpoint")?;
        Ok(ReaderAdded {
            reader: describe(&layout, entry, daemons.iter().find(|daemon| daemon.name == name))?,
            reader_endpoint: layout.url(port)?,
        })
    }
}

impl Change for SetPromotionTier {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        Cluster::load(&context.layout()?)?.set_tier(&self.name, self.tier)?;
        Ok(Plan::new(format!("move {} to promotion tier {}", self.name, self.tier)))
    }

    fn apply(self, context: &Context<'_>) -> Result<Named> {
        let (name, tier) = (self.name.clone(), self.tier);
        agent_protocol::ask::<()>(&context.layout()?, AgentRequest::PromotionTier { name, tier })?;
        Ok(Named { name: self.name })
    }
}

impl Change for RemoveReader {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let (layout, cluster) = load(context)?;
        cluster.require_single_writer("has no readers")?;
        let name = &validation::reader(&cluster, &self.name)?.name;
        daemon::list(&layout)?;
        let mut consequence = "Its sessions are closed, and its own settings are deleted.".to_owned();
        if cluster.readers().count() == 1 && cluster.engine.facts().promotes_readers {
            consequence += " No reader will be left to take over from the writer.";
        }
        Ok(Plan::new(format!("remove {name}")).with_consequence(consequence))
    }

    fn apply(self, context: &Context<'_>) -> Result<Removed> {
        let (layout, cluster) = load(context)?;
        let identity = validation::reader(&cluster, &self.name)?.identity.clone();
        let name = self.name.clone();
        agent_protocol::ask::<()>(&layout, AgentRequest::ReaderRemove { name })?;
        Ok(Removed {
            name: self.name,
            id: identity.id,
            tags: identity.tags,
        })
    }
}

fn check_host(layout: &Layout, name: &str) -> Result<()> {
    let takes_instances = match Hosts::load(layout)? {
        None => (name == FIRST_HOST).then_some(true),
        Some(hosts) => hosts
            .members
            .get(name)
            .map(|host| host.roles.contains(&HostRole::Compute) && !host.is_draining),
    };
    let hint = "`borealis host list` shows the hosts";
    require!(takes_instances.is_some(), NotFound, "there is no host {name:?}"; "{hint}");
    require!(takes_instances == Some(true), InvalidState, "{name} lacks the role compute, or is draining"; "{hint}");
    Ok(())
}

fn load(context: &Context<'_>) -> Result<(Layout, Cluster)> {
    let layout = context.layout()?;
    let cluster = Cluster::load(&layout)?;
    Ok((layout, cluster))
}

fn describe(layout: &Layout, entry: &InstanceEntry, listed: Option<&daemon::Listed>) -> Result<Reader> {
    let hosts = Hosts::load(layout)?;
    let running = listed.filter(|daemon| daemon.can_answer());
    let status = running.and_then(|_| probe::instance_status_blocking(layout, &entry.name).ok());
    let reported = status.as_ref().map(daemon::reported_state);
    Ok(Reader {
        host: hosts::host_of(hosts.as_ref(), &entry.host),
        name: entry.name.clone(),
        identifier: entry.identifier.clone(),
        id: entry.identity.id.clone(),
        tags: entry.identity.tags.clone(),
        state: daemon::state(listed, reported),
        promotion_tier: entry.tier.unwrap_or(USUAL_TIER),
        address: hosts::address_of(hosts.as_ref(), &entry.host, entry.port),
        lag_ms: status.and_then(|status| status.lag_ms),
    })
}

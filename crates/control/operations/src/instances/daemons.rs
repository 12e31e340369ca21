//! Kills, stops, starts and pauses daemons, and whole zones of storage nodes.

use anyhow::Result;
use cluster_records::engine_name::EngineFacts;
use cluster_records::layout::{Cluster, Layout};
use cluster_records::validation;
use control_api::instances::{
    FailZone, KillDaemon, Killed, Named, PauseDaemon, RestoreZone, StartDaemon, Started, StopDaemon, ZoneChanged,
};
use control_api::{Plan, error, require};
use daemon_clients::agent_protocol::{self, AgentRequest};
use daemon_clients::daemon::{self, Listed};

use crate::context::{Change, Context};

impl Change for KillDaemon {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let name = find_running(context, &self.name)?;
        if self.name != "writer" {
            return Ok(Plan::new(format!("kill {name}")));
        }
        let server = Cluster::load(&context.layout()?)?.engine.facts().process;
        Ok(Plan::new(format!("kill the {server} of {name}")))
    }

    fn apply(self, context: &Context<'_>) -> Result<Killed> {
        let (layout, _) = owner(context, &self.name)?;
        let agent_protocol::Killed { name, pid, server } =
            agent_protocol::ask(&layout, AgentRequest::Kill { name: self.name })?;
        Ok(Killed { name, pid, server })
    }
}

impl Change for StopDaemon {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        Ok(Plan::new(format!("stop {}", find(context, &self.name)?.name)))
    }

    fn apply(self, context: &Context<'_>) -> Result<Named> {
        let (layout, _) = owner(context, &self.name)?;
        let name = agent_protocol::ask(&layout, AgentRequest::Stop { name: self.name })?;
        Ok(Named { name })
    }
}

impl Change for StartDaemon {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let daemon = find(context, &self.name)?;
        Ok(Plan::new(match daemon.pid {
            None => format!("start {}", daemon.name),
            Some(_) if daemon.paused => format!("resume {}", daemon.name),
            Some(_) => format!("leave {} running", daemon.name),
        }))
    }

    fn apply(self, context: &Context<'_>) -> Result<Started> {
        let (layout, _) = owner(context, &self.name)?;
        let started: agent_protocol::Started = agent_protocol::ask(&layout, AgentRequest::Start { name: self.name })?;
        Ok(Started {
            name: started.name,
            was_running: started.was_alive,
        })
    }
}

impl Change for PauseDaemon {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        Ok(Plan::new(format!("pause {}", find_running(context, &self.name)?)))
    }

    fn apply(self, context: &Context<'_>) -> Result<Named> {
        let (layout, _) = owner(context, &self.name)?;
        let name = agent_protocol::ask(&layout, AgentRequest::Pause { name: self.name })?;
        Ok(Named { name })
    }
}

impl Change for FailZone {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let nodes = nodes_in(context, &self.zone)?;
        Ok(Plan::new(format!("kill {nodes}, and keep them stopped")))
    }

    fn apply(self, context: &Context<'_>) -> Result<ZoneChanged> {
        context.host()?;
        let zone = self.zone.clone();
        let nodes = agent_protocol::ask(context.home, AgentRequest::AzFail { zone })?;
        Ok(ZoneChanged { zone: self.zone, nodes })
    }
}

impl Change for RestoreZone {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        Ok(Plan::new(format!("start {}", nodes_in(context, &self.zone)?)))
    }

    fn apply(self, context: &Context<'_>) -> Result<ZoneChanged> {
        context.host()?;
        let zone = self.zone.clone();
        let nodes = agent_protocol::ask(context.home, AgentRequest::AzRestore { zone })?;
        Ok(ZoneChanged { zone: self.zone, nodes })
    }
}

/// The layout and the configuration that a daemon belongs to: the host's, or those of the call's cluster.
pub(super) fn owner(context: &Context<'_>, name: &str) -> Result<(Layout, Cluster)> {
    if daemon::serves_all_clusters(name) {
        return Ok((context.home.clone(), context.host()?));
    }
    let layout = context.layout()?;
    let cluster = Cluster::load(&layout)?;
    Ok((layout, cluster))
}

fn find(context: &Context<'_>, name: &str) -> Result<Listed> {
    let (layout, cluster) = owner(context, name)?;
    let name = match name {
        "writer" => &validation::writer(&cluster)?.name,
        name => name,
    };
    let daemons = daemon::list(&layout)?;
    let found = daemons.iter().find(|daemon| daemon.name == name).ok_or_else(|| {
        let known: Vec<&str> = daemons.iter().map(|daemon| daemon.name.as_str()).collect();
        error!(NotFound, "there is no {name}"; "name one of: writer, {}", known.join(", "))
    })?;
    Ok(found.clone())
}

/// The name of a daemon that has a process.
fn find_running(context: &Context<'_>, name: &str) -> Result<String> {
    let Listed { name, pid, .. } = find(context, name)?;
    require!(pid.is_some(), InvalidState, "{name} is not running"; "`borealis start {name}` starts it");
    Ok(name)
}

/// Names the storage nodes of a zone on a running host.
fn nodes_in(context: &Context<'_>, zone: &str) -> Result<String> {
    let host = context.host()?;
    let nodes = host.storage.iter().filter(|node| node.zone == zone);
    let names: Vec<&str> = nodes.map(|node| node.name.as_str()).collect();
    require!(!names.is_empty(), NotFound, "there is no zone {zone}"; "the zones are a, b and c");
    daemon::list(context.home)?;
    Ok(names.join(" and "))
}

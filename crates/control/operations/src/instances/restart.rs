//! Applies changed settings by a restart or a reload. Both check the settings before they change anything.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result};
use backup_service::protocol;
use cluster_config::api;
use cluster_config::maintenance::{self, Request};
use cluster_config::setup::configuration::{self, HostSettings};
use cluster_records::hosts::{self, Hosts};
use cluster_records::layout::{Cluster, Layout};
use cluster_records::validation;
use control_api::instances::{ReloadSettings, Reloaded, RestartDaemons, Restarted};
use control_api::{Error, ErrorCode, Plan, error, fail, require};
use daemon_clients::agent_protocol::{self, AgentRequest};
use daemon_clients::daemon::{self, Kind, Listed};
use daemon_clients::probe;
use daemon_clients::wait::Wait;

use super::daemons::owner;
use super::waiting::{PROXY_DELAY, start_failure};
use crate::context::{Change, Context, block_on};
use crate::propagation;

/// How long the operation waits for a daemon. The daemon itself keeps trying.
const READY_TIMEOUT: Duration = Duration::from_secs(120);

impl Change for ReloadSettings {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let chosen = block_on(prepare_reload(context, &context.layout()?))?;
        Ok(Plan::new(format!(
            "reload the settings on {}",
            chosen.reloaded.join(", ")
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<Reloaded> {
        let layout = context.layout()?;
        block_on(async {
            let mut outcome = prepare_reload(context, &layout).await?;
            for name in &outcome.reloaded {
                let reloaded = maintenance::ask::<()>(&layout, name, Request::Reload).await;
                reloaded.with_context(|| format!("reload {name}"))?;
                let pending: Vec<String> = maintenance::ask(&layout, name, Request::PendingRestart).await?;
                if !pending.is_empty() {
                    outcome.pending_restart.insert(name.clone(), pending);
                }
            }
            Ok(outcome)
        })
    }
}

impl Change for RestartDaemons {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let (_, _, chosen) = block_on(prepare_restart(context, self.name.as_deref()))?;
        Ok(Plan::new(format!("restart {}", chosen.restarted.join(", then "))))
    }

    fn apply(self, context: &Context<'_>) -> Result<Restarted> {
        block_on(async {
            let (layout, kind, chosen) = prepare_restart(context, self.name.as_deref()).await?;
            for name in &chosen.restarted {
                agent_protocol::ask::<String>(&layout, AgentRequest::Restart { name: name.clone() })?;
                wait_until_ready(&layout, kind, name).await?;
                context.step(format!("{name} is restarted"));
            }
            Ok(chosen)
        })
    }
}

/// Chooses the instances to reload, and checks the settings files.
async fn prepare_reload(context: &Context<'_>, layout: &Layout) -> Result<Reloaded> {
    let mut chosen = Reloaded::default();
    let outdated = distribute_settings(context, layout).context("nothing was reloaded")?;
    for name in instances(&Cluster::load(layout)?) {
        match !outdated.contains(&name) && is_available(layout, &name).await {
            true => chosen.reloaded.push(name),
            false => chosen.skipped.push(name),
        }
    }
    let Some(first) = chosen.reloaded.first() else {
        fail!(Unavailable, "no instance is available"; "`borealis status` shows why");
    };
    let checked = maintenance::ask::<()>(layout, first, Request::CheckSettings).await;
    checked.context("nothing was reloaded")?;
    Ok(chosen)
}

/// Chooses the daemons to restart, and checks that they can be expected to start again.
async fn prepare_restart(context: &Context<'_>, name: Option<&str>) -> Result<(Layout, Kind, Restarted)> {
    let (layout, cluster) = owner(context, name.unwrap_or("writer"))?;
    let daemons = daemon::list(&layout)?;
    let names = match name {
        None => validation::writer(&cluster).map(|_| instances(&cluster))?,
        Some("writer") => vec![validation::writer(&cluster)?.name.clone()],
        Some(name) => vec![name.to_owned()],
    };
    let mut chosen = choose(names, &daemons)?;
    let kind = kind_of(&cluster, &chosen.restarted[0]);
    if kind == Kind::Instance {
        let outdated = distribute_settings(context, &layout).context("nothing was restarted")?;
        let first = &chosen.restarted[0];
        require!(!outdated.contains(first), Unavailable, "the host of {first} has not received the settings"; "`borealis host list` shows the state of the hosts");
        chosen
            .skipped
            .extend(chosen.restarted.extract_if(.., |name| outdated.contains(name)));
    }
    let checked = check(&layout, &cluster, kind, &chosen.restarted).await;
    checked.context("nothing was restarted")?;
    Ok((layout, kind, chosen))
}

/// Brings the latest settings to all hosts, and returns the instances whose hosts have not received them.
fn distribute_settings(context: &Context<'_>, layout: &Layout) -> Result<BTreeSet<String>> {
    let missed = propagation::converge(context, layout)?;
    let instances = Cluster::load(layout)?.instances.into_iter();
    Ok(instances
        .filter(|one| missed.contains(hosts::name_of(&one.host)))
        .map(|one| one.name)
        .collect())
}

/// The writer comes first, because a reader takes limits such as `max_connections` from it.
fn instances(cluster: &Cluster) -> Vec<String> {
    let all = cluster.writer().into_iter().chain(cluster.readers());
    all.map(|instance| instance.name.clone()).collect()
}

/// The first of the daemons must be running. The others are skipped if they are not.
fn choose(names: Vec<String>, daemons: &[Listed]) -> Result<Restarted> {
    let first = &names[0];
    let known: Vec<&str> = daemons.iter().map(|daemon| daemon.name.as_str()).collect();
    require!(known.contains(&first.as_str()), NotFound, "there is no {first} to restart";
        "name one of: writer, {}", known.join(", "));
    let is_enabled = |name: &String| daemons.iter().any(|daemon| daemon.name == *name && daemon.is_enabled());
    require!(is_enabled(first), InvalidState, "{first} is stopped, paused or already restarting";
        "`borealis start {first}` starts it");
    let (restarted, skipped) = names.into_iter().partition(is_enabled);
    Ok(Restarted { restarted, skipped })
}

pub(crate) fn kind_of(cluster: &Cluster, name: &str) -> Kind {
    match name {
        "control" => Kind::Control,
        "etcd" => Kind::Etcd,
        "proxy" => Kind::Proxy,
        api::NAME => Kind::Api,
        "gateway" => Kind::Gateway,
        backup_service::NAME => Kind::Backup,
        _ if cluster.instances.iter().any(|instance| instance.name == name) => Kind::Instance,
        _ => Kind::Storage,
    }
}

async fn check(layout: &Layout, cluster: &Cluster, kind: Kind, names: &[String]) -> Result<()> {
    if cluster.is_stopped && matches!(kind, Kind::Instance | Kind::Proxy) {
        let name = layout.name();
        fail!(InvalidState, "{name} is stopped"; "`borealis cluster start {name}` starts it");
    }
    // Only its own host has the configuration of a storage node.
    let hosts = Hosts::load(layout)?;
    let is_remote_node = |name: &String| {
        cluster
            .storage
            .iter()
            .any(|node| node.name == *name && !hosts::is_local(hosts.as_ref(), &node.host))
    };
    for name in names.iter().filter(|name| !is_remote_node(name)) {
        read_configuration(layout, cluster, kind, name).map_err(|error| match Error::from(error) {
            untyped if untyped.code == ErrorCode::Internal => Error {
                code: ErrorCode::InvalidConfiguration,
                ..untyped
            },
            typed => typed,
        })?;
    }
    if kind == Kind::Instance {
        let writer = &validation::writer(cluster)?.name;
        require!(names[0] == *writer || cluster.has_several_writers() || is_available(layout, writer).await,
            Unavailable, "no reader can start without the writer"; "`borealis status` shows what is missing");
        maintenance::ask::<()>(layout, &names[0], Request::CheckSettings).await?;
    }
    Ok(())
}

/// Reads a daemon's configuration file as the daemon does when it starts.
fn read_configuration(layout: &Layout, cluster: &Cluster, kind: Kind, name: &str) -> Result<()> {
    match kind {
        Kind::Instance => {
            let config = configuration::of_instance(layout, cluster, name)?;
            config.instance().map(drop).map_err(anyhow::Error::msg)
        }
        Kind::Proxy => configuration::of_proxy(layout, cluster).map(drop),
        Kind::Gateway => layout.network().map(drop),
        Kind::Backup => backup_service::config::require(layout).map(drop),
        Kind::Storage => configuration::of_storage(layout, cluster, name).map(drop),
        Kind::Api => api::ApiConfig::load(layout).map(drop),
        Kind::Etcd => Ok(()),
        Kind::Control => configuration::of_control(layout, cluster).map(drop),
    }
}

pub(crate) async fn is_available(layout: &Layout, instance: &str) -> bool {
    let status = probe::instance_status(layout, instance).await;
    status.is_ok_and(|status| status.accepts_clients())
}

async fn wait_until_ready(layout: &Layout, kind: Kind, name: &str) -> Result<()> {
    let wait = Wait::up_to(READY_TIMEOUT);
    while !is_ready(layout, kind, name).await? {
        let is_failing = |daemon: &Listed| daemon.name == name && daemon.failing;
        let hint = format!("`borealis logs {name}` shows why");
        require!(!daemon::list(layout)?.iter().any(is_failing),
            Unavailable, "{name} has not started again, and keeps trying"; "{hint}");
        require!(wait.pause_async().await, Timeout, "{name} has not started again, and keeps trying"; "{hint}");
    }
    // The endpoints notice the daemon before the next one stops.
    tokio::time::sleep(PROXY_DELAY).await;
    Ok(())
}

pub(crate) async fn is_ready(layout: &Layout, kind: Kind, name: &str) -> Result<bool> {
    Ok(match kind {
        Kind::Instance => {
            let status = probe::instance_status(layout, name).await.unwrap_or_default();
            if let Some(failure) = status.failure {
                return Err(start_failure(name, &failure).into());
            }
            // A receiver may be seeding for hours.
            status.accepts_clients() || status.is_receiver
        }
        Kind::Storage => {
            let host = Cluster::load(layout)?;
            let node = host.storage.iter().find(|node| node.name == name);
            let node = node.ok_or_else(|| error!(NotFound, "{name} was removed meanwhile"))?;
            let caller = probe::caller(layout)?;
            let status = probe::ask_node(&caller, &node.name, &wire_format::Request::Status).await;
            status.is_ok()
        }
        Kind::Proxy => std::net::TcpStream::connect(("127.0.0.1", Cluster::load(layout)?.port)).is_ok(),
        Kind::Api => api::url(layout)?.is_some(),
        Kind::Etcd => cluster_records::metadata::files(layout).is_member_ready().await,
        Kind::Control => layout.control().storage().await.is_ok(),
        Kind::Gateway => cluster_records::links::is_gateway_listening(layout)?,
        Kind::Backup => protocol::probe(layout).is_ok(),
    })
}

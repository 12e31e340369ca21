//! `borealis restart` and `borealis reload`: apply changed settings. Both check the settings before they change anything.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use compute::status::InstanceState;
use serde::Serialize;
use wire_format::Request as NodeRequest;

use super::{ask_agent, block_on};
use crate::output;
use cluster_config::asking::{ask_node, credentials, instance_status};
use cluster_config::layout::{Cluster, Layout};
use cluster_config::maintenance::{self, Request};
use cluster_config::setup::configuration;
use cluster_config::surface::backup::Question;
use cluster_config::surface::daemon::{Kind, Listed};
use cluster_config::surface::order::{Answer, Verb};
use daemons::members;

/// The help of `restart`.
pub const RESTART_HELP: &str = "\
Invalid settings are refused before anything stops. The writer restarts first and keeps its role and its unlogged tables; the
readers follow one at a time. Running transactions get 3 seconds to finish. PostgreSQL clients of the endpoints stay connected;
MariaDB clients have to reconnect.

Examples:
  borealis restart            every instance, for example after ALTER SYSTEM SET max_connections
  borealis restart proxy      one daemon, after a change of DIR/config/proxy.json";

/// The help of `reload`.
pub const RELOAD_HELP: &str = "\
Every running instance applies the settings that can change without a restart, and the others are listed. Nothing is applied
if a setting is invalid. The files in DIR/config need `borealis restart NAME` instead.";

/// How long the command waits for a daemon. The daemon itself keeps trying.
const READY_TIMEOUT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(20);

/// What `restart --json` prints.
#[derive(Serialize)]
struct Restarted {
    restarted: Vec<String>,
    /// Readers that are stopped or paused.
    skipped: Vec<String>,
}

/// What `reload --json` prints.
#[derive(Default, Serialize)]
struct Reloaded {
    reloaded: Vec<String>,
    /// Instances that are not available.
    skipped: Vec<String>,
    /// For each instance that has any, the settings that only a restart applies.
    pending_restart: BTreeMap<String, Vec<String>>,
}

/// Restarts one daemon, or all instances.
pub fn restart(layout: &Layout, name: Option<&str>, as_json: bool) -> Result<ExitCode> {
    let progress = |name: &str| {
        if !as_json {
            println!("{name} is restarted");
        }
    };
    let outcome = block_on(restart_daemons(layout, name, progress))?;
    match as_json {
        true => output::json(&outcome)?,
        false => print_skipped(&outcome.skipped),
    }
    Ok(ExitCode::SUCCESS)
}

/// Makes all instances apply their settings files.
pub fn reload(layout: &Layout, as_json: bool) -> Result<ExitCode> {
    let outcome = block_on(reload_instances(layout))?;
    if as_json {
        output::json(&outcome)?;
        return Ok(ExitCode::SUCCESS);
    }
    println!("the settings are reloaded on {}", outcome.reloaded.join(", "));
    print_skipped(&outcome.skipped);
    for (name, settings) in &outcome.pending_restart {
        println!("pending restart of {name}: {}", settings.join(", "));
    }
    if !outcome.pending_restart.is_empty() {
        println!("hint:  `borealis restart` applies them");
    }
    Ok(ExitCode::SUCCESS)
}

fn print_skipped(names: &[String]) {
    names
        .iter()
        .for_each(|name| println!("{name} is not available, and was skipped"));
}

async fn reload_instances(layout: &Layout) -> Result<Reloaded> {
    let mut outcome = Reloaded::default();
    for name in instances(&Cluster::load(layout)?) {
        match instance_status(layout, &name).await {
            Some(status) if status.state == InstanceState::Available => outcome.reloaded.push(name),
            _ => outcome.skipped.push(name),
        }
    }
    let first = outcome
        .reloaded
        .first()
        .context("no instance is available\nhint:  `borealis status` shows why")?;
    maintenance::ask::<()>(layout, first, Request::CheckSettings)
        .await
        .context("nothing was reloaded")?;
    for name in &outcome.reloaded {
        maintenance::ask::<()>(layout, name, Request::Reload)
            .await
            .with_context(|| format!("reload {name}"))?;
        let pending: Vec<String> = maintenance::ask(layout, name, Request::PendingRestart).await?;
        if !pending.is_empty() {
            outcome.pending_restart.insert(name.clone(), pending);
        }
    }
    Ok(outcome)
}

async fn restart_daemons(layout: &Layout, name: Option<&str>, progress: impl Fn(&str)) -> Result<Restarted> {
    let cluster = Cluster::load(layout)?;
    let listed = match ask_agent(layout, Verb::List, "")? {
        Answer::List(listed) => listed,
        other => return Err(unexpected(other)),
    };
    let plan = plan(instances(&cluster), &listed, name)?;
    let kind = kind_of(&cluster, &plan.restarted[0]);
    check(layout, &cluster, kind, &plan.restarted)
        .await
        .context("nothing was restarted")?;
    for name in &plan.restarted {
        match ask_agent(layout, Verb::Restart, name)? {
            Answer::Coming(_) => wait_until_ready(layout, kind, name).await?,
            other => return Err(unexpected(other)),
        }
        progress(name);
    }
    Ok(plan)
}

fn unexpected(answer: Answer) -> anyhow::Error {
    match answer {
        Answer::Failed(why) => anyhow!(why),
        _ => anyhow!("the agent answered another request"),
    }
}

/// The writer comes first, because a reader takes limits such as `max_connections` from it.
fn instances(cluster: &Cluster) -> Vec<String> {
    let all = cluster.writer().into_iter().chain(cluster.readers());
    all.map(|instance| instance.name.clone()).collect()
}

/// Chooses the daemons to restart: at least one, and all of one kind.
fn plan(instances: Vec<String>, listed: &[Listed], name: Option<&str>) -> Result<Restarted> {
    let names = match name {
        None => instances,
        Some("writer") => instances.into_iter().take(1).collect(),
        Some(name) => vec![name.to_owned()],
    };
    let first = names.first().context("no instance is the writer")?;
    let known: Vec<&str> = listed.iter().map(|daemon| daemon.name.as_str()).collect();
    ensure!(
        known.contains(&first.as_str()),
        "there is no {first} to restart\nhint:  name writer, {}",
        known.join(", ")
    );
    let runs = |name: &String| {
        listed
            .iter()
            .any(|daemon| daemon.name == *name && !daemon.stopped && !daemon.paused)
    };
    ensure!(
        runs(first),
        "{first} is stopped, paused or restarting already\nhint:  `borealis start {first}` starts it"
    );
    let (restarted, skipped) = names.into_iter().partition(runs);
    Ok(Restarted { restarted, skipped })
}

fn kind_of(cluster: &Cluster, name: &str) -> Kind {
    match name {
        "control" => Kind::Control,
        "proxy" => Kind::Proxy,
        backup_service::NAME => Kind::Backup,
        _ if cluster.instances.iter().any(|instance| instance.name == name) => Kind::Instance,
        _ => Kind::Storage,
    }
}

/// Fails unless the daemons can be expected to start again.
async fn check(layout: &Layout, cluster: &Cluster, kind: Kind, names: &[String]) -> Result<()> {
    if cluster.is_stopped && matches!(kind, Kind::Instance | Kind::Proxy) {
        bail!(
            "{0} is stopped\nhint:  `borealis cluster start {0}` starts it",
            layout.name()
        );
    }
    let home = layout.home();
    for name in names {
        match kind {
            Kind::Instance => drop(
                configuration::of_instance(layout, cluster, name)?
                    .instance()
                    .map_err(anyhow::Error::msg)?,
            ),
            Kind::Proxy => drop(configuration::of_proxy(layout, cluster)?),
            Kind::Backup => drop(backup_service::config::require(layout)?),
            Kind::Storage => drop(configuration::of_storage(&home, &Cluster::load(&home)?, name)?),
            Kind::Control => drop(configuration::of_control(&home, &Cluster::load(&home)?)?),
        }
    }
    match kind {
        Kind::Instance => check_instance(layout, cluster, &names[0]).await,
        _ => Ok(()),
    }
}

async fn check_instance(layout: &Layout, cluster: &Cluster, name: &str) -> Result<()> {
    let writer = &cluster.writer().context("no instance is the writer")?.name;
    let status = instance_status(layout, writer).await.unwrap_or_default();
    ensure!(
        name == writer || status.state == InstanceState::Available,
        "no reader can start without the writer\nhint:  `borealis status` shows what is missing"
    );
    maintenance::ask(layout, name, Request::CheckSettings).await
}

async fn wait_until_ready(layout: &Layout, kind: Kind, name: &str) -> Result<()> {
    let began = Instant::now();
    while !is_ready(layout, kind, name).await? {
        let keeps_dying = matches!(ask_agent(layout, Verb::List, "")?, Answer::List(listed)
            if listed.iter().any(|daemon| daemon.name == name && daemon.failing));
        ensure!(
            !keeps_dying && began.elapsed() < READY_TIMEOUT,
            "{name} has not started again, and keeps trying\nhint:  `borealis logs {name}` shows why"
        );
        tokio::time::sleep(POLL.max(began.elapsed() / 32)).await;
    }
    // The endpoints notice the daemon before the next one stops.
    tokio::time::sleep(2 * members::PAUSE).await;
    Ok(())
}

async fn is_ready(layout: &Layout, kind: Kind, name: &str) -> Result<bool> {
    Ok(match kind {
        Kind::Instance => {
            let status = instance_status(layout, name).await.unwrap_or_default();
            if let Some(failure) = status.failure {
                bail!("{name} does not start: {failure}");
            }
            status.state == InstanceState::Available
        }
        Kind::Storage => {
            let first = Cluster::load(&layout.home())?;
            let node = first.storage.iter().find(|node| node.name == name);
            let port = node.with_context(|| format!("{name} was removed meanwhile"))?.port;
            ask_node(&credentials(layout, &first)?, port, &NodeRequest::Status)
                .await
                .is_some()
        }
        Kind::Proxy => std::net::TcpStream::connect(("127.0.0.1", Cluster::load(layout)?.port)).is_ok(),
        Kind::Control => layout.control().read().await.is_ok(),
        Kind::Backup => backup_service::questions::ask(layout, &Question::Report).is_ok(),
    })
}

//! `borealis cluster`, and how a further cluster is made.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use clap::{Args, Subcommand};
use cluster_config::engine_name::EngineFacts;
use compute::fork::Forking;
use compute::status::{InstanceState, Quorum};
use units::Epoch;

use super::{block_on, done, order, reader};
use cluster_config::asking::{caller, instance_status, instance_status_blocking};
use cluster_config::engine_name::EngineName;
use cluster_config::engines::{self, Files};
use cluster_config::layout::{Cluster, Layout, Stage};
use cluster_config::surface::order::{NewCluster, Order, Verb};
use cluster_config::surface::status::{ClusterState, ListedCluster};
use cluster_config::surface::word;

/// How long a command waits for a cluster. The agent goes on trying.
const READY_LIMIT: Duration = Duration::from_secs(120);
/// How long `cluster stop` waits for the instance that looks after the volume.
const KEEPER_LIMIT: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(10);

/// Of `cluster`.
pub const HELP: &str = "\
A directory has the cluster main, and those that `borealis clone` adds. They share storage nodes, control process and agent; each
has its own volume, instances, endpoints and settings. `--cluster NAME` names one to any other command. A stopped cluster runs no
PostgreSQL and stays so over `down` and `up`; its volume is still repaired, and it can be cloned and backtracked.

Examples:
  borealis cluster list
  borealis cluster stop staging
  borealis cluster remove staging";

/// What `borealis cluster` does.
#[derive(Subcommand)]
pub enum ClusterCommand {
    /// Show the clusters of the directory.
    List {
        /// As JSON, for scripts.
        #[arg(long)]
        json: bool,
    },
    /// End a cluster's PostgreSQL and its endpoints, and keep the data.
    Stop {
        /// Such as main.
        name: String,
    },
    /// Start a cluster that was stopped, and return when it answers.
    Start {
        /// Such as main.
        name: String,
    },
    /// Delete a stopped cluster with all its data, for good. Its clones keep theirs.
    Remove {
        /// Not main.
        name: String,
    },
}

/// What every command takes that makes a further cluster.
#[derive(Args)]
pub struct MakingArguments {
    /// What the new cluster is called.
    pub name: String,
    /// Port of its cluster endpoint [default: the next free one behind main's]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
    /// Let its subscriptions and pg_cron's jobs run, although the original's may.
    #[arg(long)]
    with_jobs: bool,
}

/// Does it.
pub fn run(layout: &Layout, what: ClusterCommand) -> Result<ExitCode> {
    match what {
        ClusterCommand::List { json } => list(layout, json)?,
        ClusterCommand::Stop { name } => {
            let layout = layout.named(&name)?;
            let said = done(&layout.home(), &Order::new(Verb::ClusterStop, layout.name()))?;
            wait_until(&layout, ClusterState::Stopped)?;
            println!("{said}; the data is kept");
        }
        ClusterCommand::Start { name } => {
            let layout = layout.named(&name)?;
            let cluster = start(&layout)?;
            println!("cluster endpoint: {}", layout.url(cluster.port)?);
            print_start_notices(&layout, &cluster);
            let started = cluster
                .readers()
                .filter(|reader| !cluster.stopped.contains(&reader.name));
            reader::wait_for_readers(&layout, started.map(|reader| reader.name.as_str()))?;
            reader::print_endpoint(&layout)?;
        }
        ClusterCommand::Remove { name } => return order(&layout.home(), Verb::ClusterRemove, &name),
    }
    Ok(ExitCode::SUCCESS)
}

/// Makes a further cluster with the engine and the settings of `like`, or those that were `archived`.
/// `fork` gives it its volume; if that fails, nothing of the cluster is left.
/// `origin` completes "a cluster of its own, as …".
pub async fn make(
    like: &Layout,
    arguments: &MakingArguments,
    origin: String,
    archived: Option<(EngineName, Files)>,
    fork: impl AsyncFnOnce(&mut Forking<'_>) -> Result<()>,
) -> Result<()> {
    let (home, name) = (like.home(), arguments.name.as_str());
    let (engine, files) = archived.unzip();
    let engine = engine.map_or_else(|| Cluster::load(like).map(|like| like.engine), Ok)?;
    let new = Some(NewCluster {
        engine,
        like: like.name().to_owned(),
        origin: origin.clone(),
        with_jobs: arguments.with_jobs,
        port: arguments.port,
        files,
    });
    let answer = done(
        &home,
        &Order {
            new,
            ..Order::new(Verb::ClusterAdd, name)
        },
    )?;
    answer
        .lines()
        .skip(1)
        .for_each(|warning| eprintln!("warning: {warning}"));
    let layout = home.named(name)?;
    let forked = async {
        let (control, caller) = (layout.control(), caller(&layout)?);
        let epoch = Epoch::from_raw(control.take_epoch().await?.epoch);
        fork(&mut Forking::new(&control, &caller, epoch).with_jobs(arguments.with_jobs)).await
    };
    if let Err(error) = forked.await {
        let hint = match done(&home, &Order::new(Verb::ClusterRemove, name)) {
            Ok(_) => "nothing has changed; `borealis status` shows which storage nodes answer".to_owned(),
            Err(_) => format!("`borealis cluster remove {name}` removes what there is of it"),
        };
        let error = format!("{error:#}");
        return Err(if error.contains("hint:") {
            anyhow!(error)
        } else {
            anyhow!("{error}\nhint:  {hint}")
        });
    }
    let cluster = start(&layout)?;
    let jobs = if arguments.with_jobs { "on" } else { "off" };
    println!(
        "{name} is a cluster of its own, as {origin}, with {} {jobs}",
        engine.facts().jobs
    );
    print_start_notices(&layout, &cluster);
    if cluster.further.is_some_and(|further| further.has_old_password) {
        println!(
            "it has no role postgres, so all passwords are the original's; `borealis password reset` creates that role"
        );
    }
    println!("cluster endpoint: {}", layout.url(cluster.port)?);
    Ok(())
}

/// Prints what the writer had to change in order to start.
pub(super) fn print_start_notices(layout: &Layout, cluster: &Cluster) {
    let status = cluster
        .writer()
        .and_then(|writer| instance_status_blocking(layout, &writer.name));
    for notice in status.into_iter().flat_map(|status| status.notices) {
        println!("{notice}");
    }
}

fn start(layout: &Layout) -> Result<Cluster> {
    done(&layout.home(), &Order::new(Verb::ClusterStart, layout.name()))?;
    wait_until(layout, ClusterState::Available)
}

/// An available cluster answers at its endpoint, the keeper of a stopped one holds its volume.
fn wait_until(layout: &Layout, wanted: ClusterState) -> Result<Cluster> {
    let (began, name) = (Instant::now(), layout.name());
    loop {
        let cluster = Cluster::load(layout)?;
        let writer = cluster.writer().context("no instance is the writer")?;
        let status = instance_status_blocking(layout, &writer.name).unwrap_or_default();
        if let Some(failure) = status.failure {
            bail!("{name}: {failure}");
        }
        let is_there = match wanted {
            // It is stopped all the same while too few storage nodes answer.
            ClusterState::Stopped => status.state == InstanceState::Stopped || KEEPER_LIMIT < began.elapsed(),
            _ => {
                state_of(&cluster, Some(status.state)) == wanted && engines::of(cluster.engine).answers(cluster.port)?
            }
        };
        if is_there {
            return Ok(cluster);
        }
        if READY_LIMIT < began.elapsed() || cluster.stopped.contains(&writer.name) {
            bail!("{name} does not answer yet\nhint:  `borealis status --cluster {name}` shows what is missing");
        }
        std::thread::sleep(POLL.max(began.elapsed() / 32));
    }
}

/// Tells the endpoints of the further clusters as they come up. One that does not is no reason to call the others down.
pub(super) fn wait_for_further(home: &Layout) -> Result<()> {
    for (layout, cluster) in home.clusters()?.iter().skip(1) {
        if !cluster.is_stopped && matches!(cluster.stage(), Stage::Newborn | Stage::Ready) {
            match wait_until(layout, ClusterState::Available) {
                Ok(cluster) => println!("{}: {}", layout.name(), layout.url(cluster.port)?),
                Err(error) => eprintln!("warning: {error:#}"),
            }
        }
    }
    Ok(())
}

fn state_of(cluster: &Cluster, writer: Option<InstanceState>) -> ClusterState {
    match (cluster.stage(), writer) {
        (Stage::Unfinished, _) => ClusterState::Unfinished,
        (Stage::Removed, _) => ClusterState::Removed,
        _ if cluster.is_stopped => ClusterState::Stopped,
        (Stage::Ready, Some(InstanceState::Available)) => ClusterState::Available,
        (_, Some(_)) => ClusterState::Starting,
        (_, None) => ClusterState::Down,
    }
}

/// All clusters of the directory, as their writers tell.
pub(super) async fn listed(layout: &Layout) -> Result<Vec<ListedCluster>> {
    let mut asked = Vec::new();
    // All at once: one that hangs does not add its patience to that of the others.
    for (layout, cluster) in layout.clusters()? {
        asked.push(tokio::spawn(async move {
            let writer = cluster.writer().map_or("", |writer| &writer.name);
            let status = instance_status(&layout, writer).await;
            let lacks_quorum = status
                .as_ref()
                .is_some_and(|status| status.quorum.write == Quorum::Lost && !status.quorum.missing.is_empty());
            anyhow::Ok(ListedCluster {
                name: layout.name().to_owned(),
                state: match state_of(&cluster, status.map(|status| status.state)) {
                    ClusterState::Available if lacks_quorum => ClusterState::Unavailable,
                    state => state,
                },
                endpoint: layout.url(cluster.port)?,
                port: cluster.port,
                directory: layout.directory().to_owned(),
                origin: cluster.further.map(|further| further.origin),
            })
        }));
    }
    let mut listed = Vec::new();
    for answer in asked {
        listed.push(answer.await??);
    }
    Ok(listed)
}

fn list(layout: &Layout, as_json: bool) -> Result<()> {
    let listed = block_on(listed(layout))?;
    if as_json {
        return crate::output::json(&listed);
    }
    let width = listed.iter().map(|one| one.name.chars().count()).fold(12, usize::max);
    println!(
        "{:<width$} {:<11} {:>5}  {:<12} made as",
        "cluster", "state", "port", "folder"
    );
    for one in listed {
        let home = layout.home();
        let folder = one.directory.strip_prefix(home.directory()).unwrap_or(&one.directory);
        let (state, folder) = (word(&one.state), format!("./{}", folder.display()));
        let line = format!(
            "{:<width$} {state:<11} {:>5}  {folder:<12} {}",
            one.name,
            one.port,
            one.origin.unwrap_or_default()
        );
        println!("{}", line.trim_end());
    }
    Ok(())
}

//! The daemons: each reads its own settings, logs to its own file, and ends on SIGTERM.

mod engine_version;
mod etcd;
mod heartbeat;
mod leading_writer;
mod logins;
pub mod members;
pub mod models;
mod pausing;
mod peer_proxies;
mod primary_region;
mod rebalancing;
mod server_audit;
mod server_socket;
mod site;
mod statuses;
mod writers;

use std::io::Write;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use supervision::Process;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use backup_service::sources::NodeArchives;
use cluster_config::engines;
use cluster_config::maintenance;
use cluster_config::setup::configuration;
use cluster_records::layout::{Cluster, Layout};
use daemon_clients::daemon::Kind;

/// Exit code of an instance that another one has replaced: nobody shall start it again.
pub const REPLACED: u8 = 3;

/// Starts the API process, given the address for its metrics. The caller provides it, because the API depends on this crate.
pub type ServeApi = Box<dyn FnOnce(Option<SocketAddr>) -> Pin<Box<dyn Future<Output = Result<!>>>>>;

/// What evaluates queries in a storage node. The caller provides it, so that the control plane does not depend on an evaluator.
pub type Scanners = Vec<Arc<dyn storage_node::Scanner>>;

/// Runs a daemon to its end.
pub fn run(layout: &Layout, kind: Kind, name: &str, serve_api: ServeApi, scanners: Scanners) -> ExitCode {
    leave_session();
    io::reserve::adopt(&reserve_folder(layout, kind, name));
    if let Err(error) = telemetry::log_to(&layout.log_file(name)) {
        print_error(format_args!("{}: {error}", layout.log_file(name).display()));
        return ExitCode::FAILURE;
    }
    if let Err(error) = raise_files_limit() {
        tracing::warn!(%error, "limits.files: few clients or relations may be too many");
    }
    if let Err(error) = own_name(layout, name) {
        tracing::error!("{error:#}");
        print_error(format_args!("{error:#}"));
        return ExitCode::FAILURE;
    }
    match serve(layout, kind, name, serve_api, scanners) {
        Ok(code) => code,
        Err(error) => {
            tracing::error!("process.fail: {error:#}");
            print_error(format_args!("{error:#}"));
            ExitCode::FAILURE
        }
    }
}

/// The host's directory, unless this is a storage node on another disk. A node whose settings cannot be read reports that itself.
fn reserve_folder(layout: &Layout, kind: Kind, name: &str) -> PathBuf {
    let home = layout.home().directory().to_owned();
    let device = |path: &Path| {
        path.ancestors()
            .find_map(|path| path.metadata().ok())
            .map(|found| found.dev())
    };
    let of_node = || configuration::of_storage(layout, &Cluster::load(layout).ok()?, name).ok();
    let own = (kind == Kind::Storage)
        .then(of_node)
        .flatten()
        .map(|node| node.directory);
    own.filter(|own| device(own) != device(&home)).unwrap_or(home)
}

/// A session of its own: what is sent to a terminal's processes is not meant for a daemon. Nor is the SIGHUP that the kernel
/// sends to a stopped process when the agent that started it dies in the same session: a paused daemon stays paused.
fn leave_session() {
    // The leader of a group cannot leave it: a person started it by hand, and a person's terminal may end it.
    let _ = rustix::process::setsid();
}

/// As many open files as the system permits: the usual limit of 1024 is less than the connections that a daemon may have.
fn raise_files_limit() -> std::io::Result<()> {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: limit.maximum,
        ..limit
    };
    Ok(setrlimit(Resource::Nofile, raised)?)
}

/// Writes the pid file, unless another process lives under this name.
fn own_name(layout: &Layout, name: &str) -> Result<()> {
    let own = Process::of(std::process::id()).context("find the own process")?;
    let file = layout.pid_file(name);
    if let Some(other) = Process::from_file(&file, layout.directory())
        && other != own
    {
        bail!("{name} is running already (pid {})", other.pid());
    }
    own.write_file(&file, layout.directory())
        .with_context(|| format!("write {}", file.display()))
}

/// Where a daemon tells its metrics; nowhere, if no agent has chosen an address yet.
pub fn metrics_address(cluster: &Cluster, name: &str) -> Result<Option<SocketAddr>> {
    let Some(address) = cluster.metrics.get(name) else {
        return Ok(None);
    };
    let address = telemetry::metrics::address(address).with_context(|| format!("where {name} tells its metrics"))?;
    Ok(Some(address))
}

/// Becomes true when the process is asked to end.
fn stop_signal() -> Result<watch::Receiver<bool>> {
    let (told, stop) = watch::channel(false);
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    tokio::spawn(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        told.send_replace(true);
    });
    Ok(stop)
}

/// Runs a daemon as a task of its own. What the runtime itself waits for it looks at whenever anything happens, and a daemon waits for
/// much.
async fn apart<T: 'static>(daemon: impl Future<Output = T> + 'static) -> T {
    match tokio::task::spawn_local(daemon).await {
        Ok(ended) => ended,
        // Nobody aborts it.
        Err(error) => std::panic::resume_unwind(error.into_panic()),
    }
}

fn serve(layout: &Layout, kind: Kind, name: &str, serve_api: ServeApi, scanners: Scanners) -> Result<ExitCode> {
    let cluster = Cluster::load(layout)?;
    cluster_config::isolation::prepare_daemon(layout, &cluster, kind, name)?;
    let subject = matches!(kind, Kind::Instance | Kind::Proxy | Kind::Backup).then(|| layout.name());
    audit_log::start(daemon_clients::audit::log(layout), name, subject).context("start the audit log")?;

    // One thread: a server must be started from the main one, and the work of each daemon's network is small.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let local = tokio::task::LocalSet::new();
    let serving = async {
        let mut stop = stop_signal()?;
        let metrics = metrics_address(&cluster, name)?;
        match kind {
            Kind::Storage => {
                // A stopped copy is repaired, a wrong one spreads.
                telemetry::end_on_panic();
                cluster_records::crash_points::crash_point("storage-start");
                let config = configuration::of_storage(layout, &cluster, name)?;
                tokio::task::spawn_local(heartbeat::run(layout.clone(), config.clone()));
                let archives = NodeArchives::new(layout.home(), config.directory.clone());
                apart(storage_node::run(
                    config,
                    engines::redo(),
                    scanners,
                    Box::new(archives),
                    daemon_clients::keys::keyring(layout)?,
                    metrics,
                    stop,
                ))
                .await?;
            }
            Kind::Control => {
                let config = configuration::of_control(layout, &cluster)?;
                peer_proxies::keep_clients_during_upgrade(layout)?;
                metadata_store::run(
                    cluster_records::metadata::site(layout),
                    &layout.control_socket(),
                    config,
                    metrics,
                    stop,
                )
                .await?;
            }
            Kind::Etcd => etcd::run(layout, stop).await?,
            Kind::Proxy => serve_proxy(layout, &cluster, metrics, stop).await?,
            Kind::Gateway => {
                tokio::task::spawn_local(peer_proxies::keep_clients(layout.clone()));
                gateway::run(layout, metrics, stop).await?;
            }
            // Its work is recorded in the metadata store, and the next process resumes it.
            Kind::Api => tokio::select! {
                Err(error) = serve_api(metrics) => return Err(error),
                changed = stop.changed() => changed?,
            },
            Kind::Backup => backup_service::daemon::run(layout, metrics, stop).await?,
            Kind::Instance => {
                let mut config = configuration::of_instance(layout, &cluster, name)?;
                config.pause_policy = pausing::policy(layout.clone());
                config.secrets = Some(Arc::new(cluster_config::shared_files::ClusterSecrets(layout.clone())));
                config.site = Some(site::of(layout));
                server_audit::serve(&config.instance_directory())?;
                config.transfer_rate = cluster_config::agent_settings::transfer_rate(layout.home());
                maintenance::serve(layout, name, engines::of(cluster.engine).maintenance(&cluster, &config))?;
                models::serve(layout, &config.instance_directory(), name)?;
                logins::serve(layout, &cluster, &config.instance_directory(), name)?;
                match apart(writers::run(layout, &cluster, config, metrics, stop.clone())?).await {
                    Ok(()) => {}
                    Err(compute::InstanceError::OtherEngine) if *stop.borrow() => {}
                    Err(compute::InstanceError::OtherEngine) => match engine_version::start_again(layout)? {},
                    Err(compute::InstanceError::Replaced(why)) => {
                        print_error(format_args!("{why}"));
                        return Ok(ExitCode::from(REPLACED));
                    }
                    Err(error) => return Err(error.into()),
                }
            }
        }
        Ok(ExitCode::SUCCESS)
    };
    let mut served = Ok(ExitCode::SUCCESS);
    compute::task::run_until(&runtime, &local, std::pin::pin!(async { served = serving.await }));
    runtime.shutdown_background();
    audit_log::flush();
    served
}

async fn serve_proxy(
    layout: &Layout,
    cluster: &Cluster,
    metrics: Option<SocketAddr>,
    stop: watch::Receiver<bool>,
) -> Result<()> {
    let config = configuration::of_proxy(layout, cluster)?;
    let (told, additional) = watch::channel(Vec::new());
    let (located, topology) = watch::channel(members::first_topology(layout, cluster)?);
    let mut primary = primary_region::PrimaryRegion::default();
    primary.refresh(layout, cluster);
    let (network, incoming) = peer_proxies::connect(layout, topology, primary.subscribe());
    let following = members::follow(
        layout.clone(),
        layout.network()?,
        config.clone(),
        told,
        located,
        primary,
    );
    members::follow_signals(config.polling.clone())?;
    tokio::task::spawn_local(following);
    tokio::task::spawn_local(pausing::resume_on_demand(layout.clone(), config.demand.clone()));
    Ok(proxy::run(config, additional, network, incoming, metrics, stop).await?)
}

/// Unlike `eprintln!`, this does not panic if the disk of the standard error is full. The exit code still reports the failure.
fn print_error(error: std::fmt::Arguments<'_>) {
    drop(writeln!(std::io::stderr(), "error: {error}"));
}

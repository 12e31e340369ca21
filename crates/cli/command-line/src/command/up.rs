//! `borealis up`.

mod account;
mod arguments;
mod environment;
mod foreground;
mod installation;
mod network;
mod owner;
mod restoring;
mod signals;
mod systemd;

use std::io::ErrorKind;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use cluster_config::engine_name::EngineFacts;
use compute::status::InstanceState;
use rustix::process::Signal;
use supervision::Process;

use super::reader;
use crate::command::ask_agent;
use crate::command::values::ReplaceAfter;
pub use arguments::UpArguments;
use cluster_config::agent_settings::AgentConfig;
use cluster_config::asking::instance_status_blocking;
use cluster_config::engine_name::Feature;
use cluster_config::engines;
use cluster_config::files::remove_file;
use cluster_config::layout::{Cluster, Layout, POSTGRESQL_BIN};
use cluster_config::network::Network;
use cluster_config::setup::arrival::{self, Arrival};
use cluster_config::setup::{self, ports};
use cluster_config::surface::order::{Answer, Verb};

/// How long a start may go on without a word of what it is doing now.
const READY_LIMIT: Duration = Duration::from_secs(120);
/// How long a killed process may take to be gone.
const KILL_LIMIT: Duration = Duration::from_secs(5);
/// How long a daemon may keep dying before `up` gives up: its port may be held by one that is just ending.
const FAILING_LIMIT: Duration = Duration::from_secs(15);
/// Attempts of the instance that `up` watches before it gives up; the instance itself goes on trying.
const ATTEMPTS_MAX: u32 = 5;
/// Lines of a log that an error quotes.
const LOG_LINES: usize = 8;
const POLL: Duration = Duration::from_millis(50);

/// Makes what is missing, starts everything, and returns when the server answers.
pub fn run(layout: &Layout, arguments: UpArguments, libraries: engines::Libraries) -> Result<ExitCode> {
    layout.check_name()?;
    if let Err(error) = layout.cluster_file().try_exists()
        && error.kind() == ErrorKind::PermissionDenied
    {
        bail!(layout.of_somebody_else());
    }
    let made = layout.cluster_file().exists() && !arguments.restoring.is_wanted();
    let made = made.then(|| Cluster::load(layout)).transpose()?;
    let mut engine = arguments.engine(made.map(|cluster| cluster.engine))?;
    let network = wanted_network(layout, &arguments)?;
    arguments.restoring.make_way(layout)?;
    // An archive tells its engine only once it is read.
    if !arguments.restoring.is_wanted() {
        engines::of(engine).check_programs()?;
    }
    if let Some(agent) = Process::from_file(&layout.pid_file("agent"), layout.directory()) {
        if !arguments.foreground && is_starting(layout) {
            println!("an earlier `up` has begun to start the cluster: waiting for it");
            environment::keep(layout, engines::of(engine).environment()?)?;
            try_again(layout)?;
            wait_until_ready(layout, || false)?;
            println!("cluster endpoint: {}", layout.url(Cluster::load(layout)?.port)?);
            return Ok(ExitCode::SUCCESS);
        }
        bail!(
            "the cluster in {} is running already (agent's pid {})\nhint:  `borealis status` shows it, `borealis down` stops it",
            layout.directory().display(),
            agent.pid()
        );
    }
    let mut environment = engines::of(engine).environment()?;
    installation::require_executable_mount(layout, libraries)?;
    if rustix::process::geteuid().is_root() {
        return account::as_postgres(layout, arguments.restoring.resolved_access(layout)?);
    }
    let restoring = arguments.restoring.find(layout)?;
    if let Some(restoring) = &restoring {
        engine = arguments.engine(Some(restoring.engine()))?;
        environment = engines::of(engine).environment()?;
    }
    let is_new = !layout.cluster_file().exists();
    let mut cluster = if is_new {
        let port = arguments.port.unwrap_or(engine.facts().usual_port);
        check_port(&network, port)?;
        println!("making a cluster in {}", layout.directory().display());
        setup::create(
            layout,
            port,
            arguments.ports,
            &arguments.initdb_arg,
            arguments.new_volume(engine)?,
            restoring.as_ref().map(restoring::Restoring::unfinished),
        )?
    } else {
        arguments.note_creation_options();
        resume(layout, &arguments, &network)?
    };
    restoring
        .iter()
        .try_for_each(|restoring| restoring.bring_settings(layout))?;
    engines::of(engine).check_settings(layout, environment.as_ref().map(|(_, text)| text.as_str()))?;
    environment::keep(layout, environment)?;
    network::apply(layout, &network)?;
    if let Some(ReplaceAfter { seconds }) = arguments.failure_timeout {
        AgentConfig::store_failure_timeout(layout, seconds)?;
    }
    // The agent could only log a mistake in the file.
    AgentConfig::load(layout)?;
    if arguments.replace_after.is_some() || arguments.heat.is_some() {
        setup::configure_control(layout, |config| {
            if let Some(ReplaceAfter { seconds }) = arguments.replace_after {
                config.replace_after_seconds = seconds;
            }
            match arguments.heat {
                Some(true) => config.heat = Some(config.heat.take().unwrap_or_default()),
                Some(false) => config.heat = None,
                None => {}
            }
        })?;
        if let Some((_, process)) = living(layout)?.into_iter().find(|(name, _)| name == "control") {
            // It was left behind with the old setting.
            end_at_once(process)?;
        }
    }
    if std::env::var_os(POSTGRESQL_BIN).is_some() {
        setup::configure_instances(layout, &cluster, |config| {
            config.postgresql_bin = Layout::postgresql_bin()
        })?;
    }
    if let Some(bytes) = arguments.cache_disk {
        setup::configure_instances(layout, &cluster, |config| config.cache_disk_bytes = bytes)?;
    }
    let usual_readers = usize::from(is_new && engine.require(Feature::Readers).is_ok());
    while cluster.readers().count() < arguments.readers.unwrap_or(usual_readers) {
        setup::add_reader(layout, &mut cluster, None)?;
        cluster.store(layout)?;
    }
    installation::install(layout, libraries)?;
    if let Some(restoring) = &restoring {
        start_agent(layout)?;
        restoring.bring_data(layout, arguments.foreground)?;
    }
    if arguments.foreground {
        return foreground::run(layout, cluster.port, arguments.retention);
    }
    if restoring.is_none() {
        start_agent(layout)?;
    }
    wait_until_ready(layout, || false)?;
    if let Some(seconds) = arguments.retention {
        super::retention::set(layout, seconds)?;
    }
    println!("cluster endpoint: {}", layout.url(cluster.port)?);
    let cluster = Cluster::load(layout)?;
    super::cluster::print_start_notices(layout, &cluster);
    let started = cluster
        .readers()
        .filter(|reader| !cluster.is_stopped && !cluster.stopped.contains(&reader.name));
    reader::wait_for_readers(layout, started.map(|reader| reader.name.as_str()))?;
    reader::print_endpoint(layout)?;
    super::cluster::wait_for_further(layout)?;
    Ok(ExitCode::SUCCESS)
}

/// An instance that waits before its next attempt, because its last one needed a person, makes that now: a user who says `up` has put
/// things right. No PostgreSQL of it runs.
fn try_again(layout: &Layout) -> Result<()> {
    let cluster = Cluster::load(layout)?;
    let status = cluster
        .writer()
        .and_then(|writer| instance_status_blocking(layout, &writer.name));
    let failed = status.filter(|status| status.failure.is_some());
    let pid = failed.map(|status| status.process_pid);
    // Its agent starts it again at once.
    pid.and_then(Process::of).map_or(Ok(()), end_at_once)
}

/// Readies a cluster to go on where it was stopped: in this directory, or in one that it is a copy of.
fn resume(layout: &Layout, arguments: &UpArguments, network: &Network) -> Result<Cluster> {
    // What cannot be understood is reported before anything else.
    Cluster::load(layout)?;
    // One at a time: two would make two secrets.
    let file = match std::fs::File::options().write(true).open(layout.cluster_file()) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::PermissionDenied => bail!(layout.of_somebody_else()),
        Err(error) => return Err(error).with_context(|| format!("open {}", layout.cluster_file().display())),
    };
    file.lock().context("wait for another `up`")?;
    let mut cluster = Cluster::load(layout)?;
    let living = living(layout)?;
    if !cluster.is_current() && !living.is_empty() {
        bail!("daemons of an earlier build still run without their agent\nhint:  `borealis down` stops them");
    }
    let arrival = arrival::take_over(layout, &mut cluster, arguments.trust_copy)?;
    cluster.ports = arguments.ports.or(cluster.ports);
    let mut proxy = living.iter().find(|(name, _)| name == "proxy");
    match arguments.port {
        Some(port) if port != cluster.port => {
            check_port(network, port)?;
            if let Some((_, process)) = proxy.take() {
                // It was left behind on the old port.
                end_at_once(*process)?;
            }
            cluster.port = port;
        }
        // Its original may be running. Where a cluster has always been, clients know the port.
        None if arrival == Arrival::Copied && ports::is_taken(cluster.port) => {
            let port = ports::next(&cluster)?;
            println!(
                "port {} is in use: the cluster endpoint of this copy listens on {port}",
                cluster.port
            );
            cluster.port = port;
        }
        _ if proxy.is_none() => check_port(network, cluster.port)?,
        _ => {}
    }
    if arrival == Arrival::Copied {
        ports::replace_taken_endpoints(&mut cluster)?;
    }
    if let Some(port) = ports::of_further_endpoints(&cluster)
        .find(|port| *port == cluster.port || ports::is_taken(*port))
        .filter(|_| proxy.is_none())
    {
        println!("port {port} is in use: its endpoint takes no clients until it is free (`borealis endpoint list`)");
    }
    let runs = |name: &str| living.iter().any(|(living, _)| living == name);
    let replaced = ports::replace_taken(&mut cluster, runs)?;
    if cluster.writer().is_some_and(|writer| replaced.contains(&writer.name)) {
        // What the endpoint remembers of it is where another program listens.
        remove_file(&layout.writer_file())?;
    }
    cluster.store(layout)?;
    Ok(cluster)
}

/// Whether the writer of a cluster whose agent runs is still on its way.
fn is_starting(layout: &Layout) -> bool {
    let Ok(cluster) = Cluster::load(layout) else {
        return false;
    };
    let status = cluster
        .writer()
        .and_then(|writer| instance_status_blocking(layout, &writer.name));
    !cluster.is_stopped && status.is_none_or(|status| status.state != InstanceState::Available)
}

/// The remote access settings of this start. Running daemons would keep the old ones, so a change needs a stopped cluster.
fn wanted_network(layout: &Layout, arguments: &UpArguments) -> Result<Network> {
    let is_made = layout.cluster_file().exists();
    let stored = if is_made { layout.network()? } else { Network::default() };
    let wanted = arguments.network.applied_to(stored.clone())?;
    if is_made && wanted != stored {
        for (layout, _) in layout.clusters()? {
            if !living(&layout)?.is_empty() {
                bail!(
                    "remote access cannot be changed while the cluster runs\nhint:  run `borealis down`, then this command again"
                );
            }
        }
    }
    network::check_addresses(&wanted)?;
    Ok(wanted)
}

fn check_port(network: &Network, port: u16) -> Result<()> {
    match network.check_port(port).map_err(|failed| failed.error) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == std::io::ErrorKind::AddrInUse => {
            bail!("port {port} is in use by another program\nhint:  choose another with --port")
        }
        Err(error) => Err(error).with_context(|| format!("listen on port {port}")),
    }
}

/// Kills a daemon and waits until it is gone.
fn end_at_once(process: Process) -> Result<()> {
    process.signal(Signal::KILL)?;
    let deadline = Instant::now() + KILL_LIMIT;
    while process.is_alive() {
        if deadline < Instant::now() {
            bail!("process {} does not end", process.pid());
        }
        std::thread::sleep(POLL);
    }
    Ok(())
}

/// Daemons that live, whichever agent started them.
pub fn living(layout: &Layout) -> Result<Vec<(String, Process)>> {
    let mut found = Vec::new();
    let folder = layout.directory().join("run");
    let entries = match std::fs::read_dir(&folder) {
        Ok(entries) => entries,
        // Left out when the directory was copied.
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(found),
        Err(error) => return Err(error).with_context(|| format!("list {}", folder.display())),
    };
    for entry in entries {
        let path: PathBuf = entry?.path();
        if path.extension().is_some_and(|extension| extension == "pid")
            && let Some(name) = path.file_stem().and_then(|name| name.to_str())
            && let Some(process) = Process::from_file(&path, layout.directory())
        {
            found.push((name.to_owned(), process));
        }
    }
    Ok(found)
}

/// Starts the agent and waits until it listens.
pub fn start_agent(layout: &Layout) -> Result<std::process::Child> {
    let errors = std::fs::File::create(layout.error_file("agent")).context("the agent's file for standard error")?;
    let mut command = Command::new(installation::program(layout));
    for name in super::stores::SECRET_VARIABLES {
        command.env_remove(name);
    }
    let mut child = command
        .args(["agent", "--dir"])
        .arg(layout.directory())
        .current_dir(layout.directory())
        .env_remove(systemd::SOCKET)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(errors)
        .process_group(0)
        .spawn()
        .context("start the agent")?;
    let deadline = Instant::now() + Duration::from_secs(10);
    while std::os::unix::net::UnixStream::connect(layout.agent_socket()).is_err() {
        if let Some(status) = child.try_wait()? {
            let said = std::fs::read_to_string(layout.error_file("agent")).unwrap_or_default();
            bail!("the agent ended at once ({status}): {said}");
        }
        if deadline < Instant::now() {
            bail!("the agent does not listen; see {}", layout.log_file("agent").display());
        }
        std::thread::sleep(POLL);
    }
    Ok(child)
}

/// Tells what goes on until the server answers at the cluster endpoint, or until it is `interrupted`: then `false`.
fn wait_until_ready(layout: &Layout, interrupted: impl Fn() -> bool) -> Result<bool> {
    let mut deadline = Instant::now() + READY_LIMIT;
    let mut told = String::new();
    let mut failing_since = None;
    let mut attempts = 0;
    while !interrupted() {
        // Read again each time: a failover names another one.
        let cluster = Cluster::load(layout)?;
        let writer = cluster
            .writer()
            .context("no instance is the writer\nhint:  `borealis failover` starts a new one")?;
        if let Some(status) = instance_status_blocking(layout, &writer.name) {
            let activity = status.activity.as_str();
            if activity != told && !activity.is_empty() {
                println!("  {}", activity.lines().next().unwrap_or_default());
                attempts += u32::from(activity.starts_with("starting again"));
                activity.clone_into(&mut told);
                deadline = Instant::now() + READY_LIMIT;
                systemd::wait_on(READY_LIMIT);
            }
            if let Some(failure) = &status.failure {
                // Nobody but a person can put that right.
                bail!("{failure}");
            }
            if cluster.is_stopped && status.state == InstanceState::Stopped {
                println!("{0} is stopped until `borealis cluster start {0}`", layout.name());
                return Ok(true);
            }
            if status.state == InstanceState::Available && engines::of(cluster.engine).answers(cluster.port)? {
                return Ok(true);
            }
        }
        let Answer::List(listed) = ask_agent(layout, Verb::List, "")? else {
            bail!("an answer to another order");
        };
        let failing = listed.iter().find(|one| one.failing);
        if let Some(down) = listed.iter().find(|one| one.stopped && one.name == writer.name) {
            bail!(
                "{} was stopped and stays down\nhint:  `borealis start {}` starts it",
                down.name,
                down.name
            );
        }
        let since = *failing_since.get_or_insert_with(Instant::now);
        match failing {
            Some(failing) if FAILING_LIMIT < since.elapsed() => {
                bail!("{} keeps failing; {}", failing.name, end_of_log(layout, &failing.name))
            }
            Some(_) => {}
            None => failing_since = None,
        }
        if deadline < Instant::now() || ATTEMPTS_MAX < attempts {
            bail!("the cluster does not answer; {}", end_of_log(layout, &writer.name));
        }
        std::thread::sleep(POLL);
    }
    Ok(false)
}

/// What a daemon said last, for an error, with a hint where there is more.
fn end_of_log(layout: &Layout, name: &str) -> String {
    let log = std::fs::read(layout.log_file(name)).unwrap_or_default();
    let log = String::from_utf8_lossy(&log);
    let lines: Vec<&str> = log.lines().collect();
    let tail = &lines[lines.len().saturating_sub(LOG_LINES)..];
    format!(
        "the end of its log, {name}:\n{}\nhint:  `borealis status` shows what is missing, `borealis logs {name}` why",
        tail.join("\n")
    )
}

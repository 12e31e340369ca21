//! `borealis up`.

mod foreground;
mod installation;
mod owner;
mod postgresql;
mod restoring;
mod signals;
mod systemd;

use std::io::ErrorKind;
use std::net::TcpListener;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use clap::Args;
use compute::config::READERS_MAX;
use compute::status::InstanceState;
use rustix::process::Signal;
use supervision::Process;
use volume::SegmentKinds;

use super::reader;
use crate::asking::instance_status_blocking;
use crate::command::psql::answers;
use crate::command::values::{self, ReplaceAfter, on_or_off, replace_after, retention, size};
use crate::command::{ask_agent, environment};
use crate::files::remove_file;
use crate::layout::{Cluster, Layout, POSTGRESQL_BIN, Ports};
use crate::setup::arrival::{self, Arrival};
use crate::setup::{self, Division, ports};
use crate::surface::order::{Answer, Verb};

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

/// Arguments of `borealis up`.
#[derive(Args)]
#[command(after_help = crate::help::UP)]
pub struct UpArguments {
    /// Port of the cluster endpoint, on the loopback address.
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,
    /// Where the daemons' own ports are chosen, such as 20000-20099 [default: from 15000 on]
    #[arg(long, value_name = "FIRST-LAST", value_parser = values::ports)]
    ports: Option<Ports>,
    /// Add readers until the cluster has so many, 15 at most [default: as before, or 1]
    #[arg(long, value_name = "N")]
    readers: Option<usize>,
    /// Silence after which a storage node's copies are made anew: 90s, 10m, 2h, never [default: 10m]
    #[arg(long, value_name = "TIME", value_parser = replace_after)]
    replace_after: Option<ReplaceAfter>,
    /// Whether copies move away from full and slow disks by themselves: on, off [default: on]
    #[arg(long, value_name = "ON|OFF", value_parser = on_or_off)]
    heat: Option<bool>,
    /// For how long old versions of pages, and the log, are kept: 10m, 72h, 0 [default: as before, or 1h]
    #[arg(long, value_name = "TIME", value_parser = retention)]
    retention: Option<u64>,
    /// Disk for the writer's page cache beside its memory, such as 100GB [default: as before, or 0]
    #[arg(long, value_name = "SIZE", value_parser = size)]
    cache_disk: Option<u64>,
    /// Start a copy that is refused otherwise: its files are of one moment, and nobody else's.
    #[arg(long)]
    trust_copy: bool,
    /// Stay in the foreground, for systemd and containers; SIGTERM or Ctrl-C stops everything.
    #[arg(long)]
    foreground: bool,
    /// One more argument for initdb, used when the cluster is made.
    #[arg(long, value_name = "ARGUMENT", allow_hyphen_values = true)]
    initdb_arg: Vec<String>,
    /// Size of the volume's protection groups, such as 10GiB, used when the cluster is made.
    #[arg(long, value_name = "SIZE", value_parser = size)]
    group_size: Option<u64>,
    /// Size of its stripes, runs of a file that stay in one group, such as 8MiB, used then as well.
    #[arg(long, value_name = "SIZE", value_parser = size)]
    stripe_size: Option<u64>,
    /// Which segments have pages, for good: full-and-tail (half), full (all)
    #[arg(long, value_name = "KINDS", default_value = "full-and-tail")]
    segments: SegmentKinds,
    #[command(flatten)]
    restoring: restoring::RestoringArguments,
}

/// As much as the library takes (`owned_settings::library::CACHE_DISK_MIB`).
const CACHE_DISK_BYTES_MAX: u64 = 64 << 40;
/// What a new volume is divided into, in bytes. Smaller groups are possible, and are of use for tests.
const STRIPE_BYTES_MIN: u64 = 64 << 10;
const STRIPE_BYTES_MAX: u64 = 1 << 30;
const STRIPES_PER_GROUP_MIN: u64 = 4;

impl UpArguments {
    fn division(&self) -> Result<Division> {
        let stripe = self.stripe_size.unwrap_or(8 << 20);
        let group = self.group_size.unwrap_or(10 << 30);
        let page = units::PAGE_BYTES as u64;
        if !(STRIPE_BYTES_MIN..=STRIPE_BYTES_MAX).contains(&stripe) || !stripe.is_multiple_of(page) {
            bail!("--stripe-size: from 64KiB to 1GiB, whole pages of 8 KiB");
        }
        if group < STRIPES_PER_GROUP_MIN * stripe || !group.is_multiple_of(stripe) {
            bail!("--group-size: a multiple of --stripe-size, at least {STRIPES_PER_GROUP_MIN} times as much");
        }
        Ok(Division {
            group_bytes: self.group_size,
            stripe_bytes: self.stripe_size,
            segments: self.segments,
        })
    }
}

/// Makes what is missing, starts everything, and returns when PostgreSQL answers.
pub fn run(layout: &Layout, arguments: UpArguments) -> Result<ExitCode> {
    if arguments.cache_disk.is_some_and(|bytes| CACHE_DISK_BYTES_MAX < bytes) {
        bail!("--cache-disk: at most 64TiB");
    }
    if Some(READERS_MAX) < arguments.readers {
        bail!("--readers: at most {READERS_MAX}");
    }
    postgresql::check(&Layout::postgresql_bin())?;
    layout.check_name()?;
    if let Err(error) = layout.cluster_file().try_exists()
        && error.kind() == ErrorKind::PermissionDenied
    {
        bail!(layout.of_somebody_else());
    }
    arguments.restoring.make_way(layout)?;
    if let Some(agent) = Process::from_file(&layout.pid_file("agent"), layout.directory()) {
        if !arguments.foreground && is_starting(layout) {
            println!("an earlier `up` has begun to start the cluster: waiting for it");
            environment::keep(layout, environment::settings()?)?;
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
    let environment = environment::settings()?;
    if rustix::process::geteuid().is_root() {
        return postgresql::as_postgres(layout);
    }
    let restoring = arguments.restoring.find(layout)?;
    let is_new = !layout.cluster_file().exists();
    let mut cluster = if is_new {
        let port = arguments.port.unwrap_or(5433);
        check_port(port)?;
        println!("making a cluster in {}", layout.directory().display());
        setup::create(
            layout,
            port,
            arguments.ports,
            &arguments.initdb_arg,
            arguments.division()?,
            restoring.as_ref().map(restoring::Restoring::unfinished),
        )?
    } else {
        resume(layout, &arguments)?
    };
    restoring
        .iter()
        .try_for_each(|restoring| restoring.bring_settings(layout))?;
    environment::check_file(&layout.directory().join("postgresql.conf"))?;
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
    environment::keep(layout, environment)?;
    if std::env::var_os(POSTGRESQL_BIN).is_some() {
        setup::configure_instances(layout, &cluster, |config| {
            config.postgresql_bin = Layout::postgresql_bin()
        })?;
    }
    if let Some(bytes) = arguments.cache_disk {
        setup::configure_instances(layout, &cluster, |config| config.cache_disk_bytes = bytes)?;
    }
    while cluster.readers().count() < arguments.readers.unwrap_or(usize::from(is_new)) {
        setup::add_reader(layout, &mut cluster, None)?;
        cluster.store(layout)?;
    }
    installation::install(layout)?;
    if let Some(authority) = setup::certificates::provide(layout.directory())? {
        println!("certificate authority, for `ssl = on`: {}", authority.display());
    }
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
fn resume(layout: &Layout, arguments: &UpArguments) -> Result<Cluster> {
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
            check_port(port)?;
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
        _ if proxy.is_none() => check_port(cluster.port)?,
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

fn check_port(port: u16) -> Result<()> {
    match TcpListener::bind(("127.0.0.1", port)) {
        Ok(_) => Ok(()),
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
    let mut child = Command::new(installation::program(layout))
        .args(["agent", "--dir"])
        .arg(layout.directory())
        .current_dir(layout.directory())
        .env_remove(systemd::SOCKET)
        .env_remove(super::stores::SECRET)
        .env_remove(super::stores::TOKEN)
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

/// Tells what goes on until PostgreSQL answers at the cluster endpoint, or until it is `interrupted`: then `false`.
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
            if status.state == InstanceState::Available && answers(cluster.port)? {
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

//! One daemon under the agent's care.

use std::os::fd::{AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use cluster_config::setup::disks::awaited_folder;
use compute_postgresql::config::{CACHE_DISK, CACHE_MEMORY};
use planner::ProcessState;
use rustix::fs::{MemfdFlags, Mode, OFlags, memfd_create};
use supervision::{Process, RestartRule};

use cluster_config::setup::arrival::mark_storage_running;
use cluster_config::setup::ports::is_taken;
use cluster_records::layout::{Cluster, Layout};
use control_api::word;
use daemon_clients::daemon::{Kind, Listed};
use daemon_clients::frozen;
use daemons::REPLACED;

/// A daemon that lived so long was sound: its death is not one of a row.
const SOUND_AFTER: Duration = Duration::from_secs(10);
/// Deaths in a row after which a daemon is called failed.
const FAILING_AFTER: u32 = 3;

/// A program that has a daemon's port for so long keeps it. The daemon itself gives it back when it dies.
const PORT_PATIENCE: Duration = Duration::from_secs(2);

/// So many times in a row a writer may lose its role young, as if an operator tried failovers. Beyond it, its pauses grow: each epoch
/// stays in the volume's descriptor.
const DEMOTIONS_MAX: u32 = 20;

/// What daemons are started with.
pub(crate) struct Launcher {
    pub(super) program: PathBuf,
    /// The page cache's memory, and a file without a name for its second tier, each with the variable that tells where it is. Kept
    /// here, they outlive writers, and the writer that takes over from one on this host has them; they are gone with the agent.
    cache: Vec<(&'static str, OwnedFd)>,
}

impl Launcher {
    /// Starts daemons of the cluster in `directory` with this program.
    pub(crate) fn new(program: PathBuf, directory: &Path) -> Launcher {
        let memory = memfd_create("borealis-cache", MemfdFlags::CLOEXEC);
        let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
        let disk = rustix::fs::open(directory, flags, Mode::RUSR | Mode::WUSR);
        let mut cache = Vec::new();
        for (variable, made) in [(CACHE_MEMORY, memory), (CACHE_DISK, disk)] {
            match made {
                Ok(file) => cache.push((variable, file)),
                Err(error) => tracing::warn!(variable, %error, "cache.make: writers do without"),
            }
        }
        Launcher { program, cache }
    }

    fn command(&self, kind: Kind) -> Command {
        let mut command = Command::new(&self.program);
        for (variable, file) in self.cache.iter().filter(|_| kind == Kind::Instance) {
            command.env(
                variable,
                format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd()),
            );
        }
        command
    }
}

/// A daemon.
pub(crate) struct Component {
    pub(crate) kind: Kind,
    pub(crate) name: String,
    /// It is to stay down.
    pub(crate) stopped: bool,
    pub(crate) paused: bool,
    /// Why the watchdog considers it unresponsive, if it does.
    pub(super) unresponsive: Option<String>,
    process: Option<Process>,
    /// Only if this agent started it.
    child: Option<Child>,
    /// Earlier processes that could not be reaped yet, because their main thread had exited before the others.
    unreaped: Vec<Child>,
    rule: RestartRule,
    /// When this agent started or adopted it last, since the agent's own start.
    started: Duration,
    deaths_in_a_row: u32,
    demotions_in_a_row: u32,
    /// It is not started earlier, whatever the rule says.
    rests_until: Duration,
    /// It could not be started because of that.
    port_taken_since: Option<Duration>,
    has_waited_for_disk: bool,
    /// By this agent.
    pub(crate) starts: u64,
}

impl Component {
    /// A daemon as an earlier agent may have left it.
    pub(crate) fn adopt(layout: &Layout, kind: Kind, name: &str, stopped: bool) -> Component {
        let process = Process::from_file(&layout.pid_file(name), layout.directory());
        if let Some(process) = &process {
            tracing::info!(name, pid = process.pid(), "process.adopt");
        }
        Component {
            kind,
            name: name.to_owned(),
            stopped,
            paused: frozen::is_paused(layout, name),
            unresponsive: None,
            process,
            child: None,
            unreaped: Vec::new(),
            rule: RestartRule::default(),
            started: Duration::ZERO,
            deaths_in_a_row: 0,
            demotions_in_a_row: 0,
            rests_until: Duration::ZERO,
            port_taken_since: None,
            has_waited_for_disk: false,
            starts: 0,
        }
    }

    pub(crate) fn process(&self) -> Option<Process> {
        self.process.filter(Process::is_alive)
    }

    pub(crate) fn is_alive(&self) -> bool {
        self.process().is_some()
    }

    /// Its state, as far as the watchdog knows it.
    pub(crate) fn listed(&self, now: Duration) -> Listed {
        Listed {
            name: self.name.clone(),
            pid: self.process().map(|process| process.pid()),
            paused: self.paused,
            stopped: self.stopped,
            unresponsive: self.unresponsive.clone(),
            failing: self.is_failing(now),
        }
    }

    /// Whether an earlier agent started its process, so that no signal reports its exit.
    pub(crate) fn is_adopted(&self) -> bool {
        self.process.is_some() && self.child.is_none()
    }

    /// The state of its process. An exit is reported once.
    pub(crate) fn look(&mut self, now: Duration) -> ProcessState {
        self.unreaped.retain_mut(|child| reap(&self.name, child).is_none());
        let mut ended = None;
        if let Some(child) = &mut self.child
            && let Some(status) = reap(&self.name, child)
        {
            let replaced = self.kind == Kind::Instance && status.code() == Some(i32::from(REPLACED));
            // A death is told below, once: a process may be gone a look before its status is there.
            ended = replaced.then_some(ProcessState::Replaced);
            self.child = None;
        }
        if self.process.is_some() && !self.is_alive() {
            self.process = None;
            self.unresponsive = None;
            self.paused = false;
            self.rule.died(now);
            let lived = now.saturating_sub(self.started);
            self.deaths_in_a_row = if lived < SOUND_AFTER {
                self.deaths_in_a_row + 1
            } else {
                1
            };
            ended = ended.or(Some(ProcessState::Died));
        }
        ended.unwrap_or(match self.process {
            Some(_) => ProcessState::Alive,
            None => ProcessState::Down,
        })
    }

    /// Starts it once its restart delay is over. One that an earlier agent had just started is adopted. A storage node is not started
    /// while another program listens on its port. An instance finds out by itself: its port is PostgreSQL's, and one that was killed
    /// keeps it for a moment.
    pub(crate) fn start_if_due(&mut self, layout: &Layout, cluster: &Cluster, launcher: &Launcher, now: Duration) {
        if now < self.rests_until || !self.rule.may_start(now) {
            return;
        }
        let adopted = Process::from_file(&layout.pid_file(&self.name), layout.directory());
        let node = cluster.storage.iter().find(|node| node.name == self.name);
        if adopted.is_none() && node.is_some_and(|node| is_taken(node.port)) {
            self.port_taken_since.get_or_insert(now);
            return;
        }
        self.port_taken_since = None;
        if let Some(folder) = node
            .filter(|_| adopted.is_none())
            .and_then(|node| awaited_folder(layout, cluster, node))
        {
            if !std::mem::replace(&mut self.has_waited_for_disk, true) {
                tracing::warn!(name = %self.name, folder = %folder.display(), "process.wait: its disk is not mounted");
            }
            return;
        }
        self.rule.started(now);
        self.started = now;
        if let Some(process) = adopted {
            tracing::info!(name = %self.name, pid = process.pid(), "process.adopt");
            self.process = Some(process);
            return;
        }
        // Without it a copy that is made from now on is not told from a good one. That is no reason to leave the node down.
        if node.is_some()
            && let Err(error) = mark_storage_running(layout, cluster, &self.name)
        {
            tracing::error!(name = %self.name, "directory.mark: {error:#}");
        }
        if let Err(error) = self.start(layout, launcher) {
            tracing::error!(name = %self.name, %error, "process.start");
            self.rule.died(now);
            self.deaths_in_a_row += 1;
        }
    }

    /// Whether another program has had its port for so long that it needs another one. Said once; again only after as long.
    pub(crate) fn has_lost_its_port(&mut self, now: Duration) -> bool {
        let is_over = |since: &mut Duration| PORT_PATIENCE <= now.saturating_sub(*since);
        self.port_taken_since.take_if(is_over).is_some()
    }

    /// Whether it kept dying young, and did not live long enough since to be called sound.
    pub(crate) fn is_failing(&self, now: Duration) -> bool {
        let sound = self.is_alive() && SOUND_AFTER <= now.saturating_sub(self.started);
        FAILING_AFTER <= self.deaths_in_a_row && !sound
    }

    /// Starts it at the next look, however often it died.
    pub(crate) fn allow_start(&mut self) {
        self.rule = RestartRule::default();
        self.deaths_in_a_row = 0;
    }

    /// It was the writer, and returns as a reader after this rest.
    pub(crate) fn demote(&mut self, now: Duration, rest: Duration) {
        let is_young = now.saturating_sub(self.started) < SOUND_AFTER;
        self.demotions_in_a_row = if is_young { self.demotions_in_a_row + 1 } else { 1 };
        if self.demotions_in_a_row <= DEMOTIONS_MAX {
            self.allow_start();
        }
        self.rests_until = now + rest;
    }

    fn start(&mut self, layout: &Layout, launcher: &Launcher) -> Result<()> {
        let errors = std::fs::File::create(layout.error_file(&self.name)).context("its file for standard error")?;
        let child = launcher
            .command(self.kind)
            .args(["role", &word(&self.kind), &self.name])
            .args(layout.arguments())
            .envs(supervision::ALLOCATOR)
            .current_dir(layout.directory())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(errors)
            .spawn()
            .context("spawn")?;
        let process = Process::of(child.id()).context("it is gone already")?;
        tracing::info!(name = %self.name, pid = child.id(), "process.start");
        // Its pid file the daemon writes by itself: an agent that dies here leaves nobody unknown.
        self.starts += 1;
        self.process = Some(process);
        self.unreaped.extend(self.child.replace(child));
        self.paused = false;
        Ok(())
    }
}

/// Collects and logs the exit status of a daemon's process, once all its threads have exited.
fn reap(name: &str, child: &mut Child) -> Option<ExitStatus> {
    let status = child.try_wait().ok()??;
    tracing::warn!(%name, pid = child.id(), %status, "process.end");
    Some(status)
}

//! What the planner knows about one cluster: what operators want, what it has assigned, and what the agent sees.

use std::collections::{BTreeMap, BTreeSet};

/// What operators want of a cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Desired {
    /// Which kinds of daemons run.
    pub mode: Mode,
    /// The daemons by name.
    pub daemons: BTreeMap<String, Daemon>,
    /// The engine needs a clean shutdown before a new instance takes over.
    pub shuts_down_for_failover: bool,
    /// A reader's running server can become the writer. Otherwise a reader takes over only if it is named, and starts a new server.
    pub promotes_readers: bool,
}

/// Which kinds of daemons of a cluster run. The control process and the storage nodes run in every mode but the last.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// All daemons run.
    Serving,
    /// The cluster is stopped. Its writer maintains the volume without a database server, and its backup continues.
    Stopped,
    /// Only the writer runs, for the first start of a clone or a restored cluster.
    Initializing,
    /// The cluster has no volume yet, or is being removed.
    Inactive,
    /// The cluster is being stopped or started.
    Switching,
    /// The whole host is being shut down.
    ShuttingDown,
}

/// What operators want of one daemon.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Daemon {
    /// What it does.
    pub kind: DaemonKind,
    /// It has to stay down, on request or for the duration of a restart.
    pub is_stopped: bool,
    /// It was frozen on request, which is not a failure.
    pub is_paused: bool,
    /// Readers of lower tiers are promoted first.
    pub promotion_tier: u8,
}

/// The kinds of daemons, in the order in which they are started.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum DaemonKind {
    /// The metadata store.
    Control,
    /// A storage node.
    Storage,
    /// A writer or a reader.
    Instance,
    /// The proxy behind the endpoints.
    Proxy,
    /// The backup process.
    Backup,
    /// The gateway, through which other hosts reach this one.
    Gateway,
    /// The API process.
    Api,
}

/// Counts the plans that have changed an assignment.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub struct Generation(u64);

/// The roles that the planner has assigned. Only [`Assigned::commit`] changes them.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Assigned {
    /// The version of this assignment.
    pub generation: Generation,
    /// The writer. There is none if it was retired before its successor was recorded.
    pub writer: Option<String>,
    /// The readers.
    pub readers: BTreeSet<String>,
    /// Former writers that are never started again.
    pub retired: BTreeSet<String>,
    /// A failover or a restart of the writer is in progress. Until it ends, the writer is not started and no other one begins.
    pub is_writer_held: bool,
}

/// The daemons' processes by name. The state of a daemon without an entry is unknown.
pub type Observed = BTreeMap<String, ProcessState>;

/// What the agent sees of a daemon's process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProcessState {
    /// The process exists, although it may be frozen.
    Alive,
    /// There is no process, and there was none at the previous observation.
    Down,
    /// The process has ended since the previous observation.
    Died,
    /// The process has ended since the previous observation, because another instance is the writer.
    Replaced,
}

impl Desired {
    /// Whether the daemon exists and is neither stopped nor paused.
    pub fn is_active(&self, name: &str) -> bool {
        let daemon = self.daemons.get(name);
        daemon.is_some_and(|daemon| !daemon.is_stopped && !daemon.is_paused)
    }
}

impl Mode {
    /// Whether the agent is shutting the cluster's daemons down.
    pub fn is_stopping(self) -> bool {
        matches!(self, Mode::Switching | Mode::ShuttingDown)
    }
}

impl Generation {
    pub(crate) fn next(self) -> Generation {
        Generation(self.0 + 1)
    }
}

impl Assigned {
    /// Whether this instance is the writer.
    pub fn is_writer(&self, name: &str) -> bool {
        self.writer.as_deref() == Some(name)
    }

    /// Asserts that no instance has two roles.
    pub(crate) fn check(&self) {
        assert!(self.readers.is_disjoint(&self.retired));
        if let Some(writer) = &self.writer {
            assert!(!self.readers.contains(writer));
            assert!(!self.retired.contains(writer));
        }
    }
}

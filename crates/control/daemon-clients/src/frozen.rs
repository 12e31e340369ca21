//! Finds the processes of a daemon that a signal or a debugger has frozen, and records which daemons `borealis pause` froze.

use std::fmt;
use std::path::PathBuf;

use anyhow::{Context, Result};
use cluster_records::files::remove_file;
use cluster_records::layout::Layout;
use supervision::Process;

/// PostgreSQL's processes that every session depends on, by their titles. A frozen backend or worker is not the server's failure.
const ESSENTIAL: [&str; 5] = ["walsender", "walwriter", "checkpointer", "startup", "walreceiver"];

/// A frozen process without which its daemon cannot work.
pub struct Frozen {
    /// The process.
    pub process: Process,
    role: &'static str,
}

impl fmt::Display for Frozen {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "its {} process (pid {}) is frozen", self.role, self.process.pid())
    }
}

/// Examines the daemon, its database server if it has one, and that server's essential processes.
pub fn find(daemon: Process) -> Option<Frozen> {
    let check = |process: Process, role| process.is_stopped_or_traced().then_some(Frozen { process, role });
    let check_server = |server: Process| {
        check(server, "server").or_else(|| {
            let mut frozen = server.stopped_or_traced_children().into_iter();
            frozen.find_map(|process| essential_role(&process.title()).map(|role| Frozen { process, role }))
        })
    };
    check(daemon, "main").or_else(|| daemon.children().into_iter().find_map(check_server))
}

/// Describes what a signal has frozen. A single look cannot judge a traced process, which `strace` stops at every system call.
pub fn describe(daemon: Process) -> Option<String> {
    find(daemon)
        .filter(|frozen| frozen.process.is_stopped())
        .map(|frozen| frozen.to_string())
}

/// A title reads `postgres: [CLUSTER_NAME: ]ROLE DETAILS` (PostgreSQL 15, `init_ps_display`).
fn essential_role(title: &str) -> Option<&'static str> {
    let (_, description) = title.rsplit_once(": ")?;
    let role = ESSENTIAL
        .into_iter()
        .find(|role| description.split(' ').next() == Some(role))?;
    // The instance's own walsender uses the unix socket. Those of subscribers use TCP.
    (role != "walsender" || description.contains("[local]")).then_some(role)
}

fn pause_file(layout: &Layout, name: &str) -> PathBuf {
    layout.pid_file(name).with_extension("paused")
}

/// Records that this process of the daemon is paused, or that none is. The record outlives the agent.
pub fn record_pause(layout: &Layout, name: &str, paused: Option<Process>) -> Result<()> {
    let file = pause_file(layout, name);
    match paused {
        Some(process) => process
            .write_file(&file, layout.directory())
            .with_context(|| format!("write {}", file.display())),
        None => remove_file(&file),
    }
}

/// Whether `borealis pause` has frozen the daemon.
pub fn is_paused(layout: &Layout, name: &str) -> bool {
    Process::from_file(&pause_file(layout, name), layout.directory()).is_some_and(|process| process.is_stopped())
}

#[cfg(test)]
mod tests {
    use super::essential_role;

    #[test]
    fn only_processes_that_all_sessions_depend_on_are_essential() {
        for (title, role) in [
            (
                "postgres: walsender postgres [local] streaming 0/3000148",
                Some("walsender"),
            ),
            (
                "postgres: shop: startup recovering 000000010000000000000003",
                Some("startup"),
            ),
            ("postgres: checkpointer", Some("checkpointer")),
            ("postgres: walsender app shop 10.0.0.7(41000) START_REPLICATION", None),
            ("postgres: app startup 127.0.0.1(41000) idle", None),
            ("postgres: logical replication worker for subscription 16390", None),
            ("", None),
        ] {
            assert_eq!(essential_role(title), role, "{title}");
        }
    }
}

//! The daemons of a host, and the memory and descriptors that they hold, according to its `/proc`.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use harness::hosts::Host;
use rustix::io::Errno;

use crate::site::CLONE;

pub const AGENT: &str = "agent";
pub const BACKUP: &str = "backup";
pub const INSTANCE: &str = "instance";
pub const STORAGE: &str = "storage";

/// A process of `borealis agent` or `borealis role`.
pub struct Daemon {
    /// The role, or [`AGENT`].
    pub kind: String,
    pub name: String,
    /// The ID on its host.
    pub pid: u32,
    pub own: Group,
    /// Its descendants, which are the processes of PostgreSQL or etcd. The agent has none here.
    pub server: Option<Group>,
}

/// Processes that are measured together.
pub struct Group {
    /// When the oldest has started, in clock ticks.
    pub start_ticks: u64,
    folders: Vec<PathBuf>,
}

#[derive(Default)]
pub struct Usage {
    pub private_bytes: u64,
    pub shared_bytes: u64,
    pub descriptors_count: usize,
}

struct Process {
    folder: PathBuf,
    parent: u32,
    start_ticks: u64,
    command_line: String,
}

/// The daemons that are running, ordered by name.
pub fn daemons(host: &Host) -> Result<Vec<Daemon>> {
    let listed = host.proc_folder().map(|folder| unless_ended(list(&folder))).transpose();
    let processes = listed.context("list the processes")?.flatten().unwrap_or_default();
    let mut daemons = Vec::new();
    for (pid, process) in &processes {
        let (kind, name) = match Vec::from_iter(process.command_line.split('\0'))[..] {
            [_, "role", kind, name, ..] => (kind, name),
            [_, AGENT, ..] => (AGENT, AGENT),
            _ => continue,
        };
        // A child has its parent's command line until it executes another program.
        if processes
            .get(&process.parent)
            .is_some_and(|parent| parent.command_line == process.command_line)
        {
            continue;
        }
        let is_clones = process.command_line.contains(CLONE);
        daemons.push(Daemon {
            kind: kind.to_owned(),
            name: if is_clones {
                format!("{CLONE}/{name}")
            } else {
                name.to_owned()
            },
            pid: *pid,
            own: Group {
                start_ticks: process.start_ticks,
                folders: vec![process.folder.clone()],
            },
            server: descendants(&processes, *pid).filter(|_| kind != AGENT),
        });
    }
    daemons.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(daemons)
}

impl Group {
    /// The sum of those that are still running. `None` means that all have ended.
    pub fn usage(&self) -> Result<Option<Usage>> {
        let mut sum: Option<Usage> = None;
        for folder in &self.folders {
            let memory = unless_ended(std::fs::read_to_string(folder.join("smaps_rollup")))?;
            let descriptors =
                unless_ended(std::fs::read_dir(folder.join("fd")).and_then(Iterator::collect::<io::Result<Vec<_>>>))?;
            if let Some((memory, descriptors)) = memory.zip(descriptors) {
                let sum = sum.get_or_insert_default();
                sum.private_bytes += bytes(&memory, "Pss_Anon:")?;
                sum.shared_bytes += bytes(&memory, "Pss_Shmem:")?;
                sum.descriptors_count += descriptors.len();
            }
        }
        Ok(sum)
    }
}

fn list(proc_folder: &Path) -> io::Result<BTreeMap<u32, Process>> {
    let mut processes = BTreeMap::new();
    for entry in std::fs::read_dir(proc_folder)? {
        let entry = entry?;
        if let Ok(pid) = entry.file_name().to_string_lossy().parse() {
            processes.extend(unless_ended(read(entry.path()))?.map(|process| (pid, process)));
        }
    }
    Ok(processes)
}

/// The parent and the start time are the fields 4 and 22 of `stat`, according to proc(5). Field 2 may contain spaces.
fn read(folder: PathBuf) -> io::Result<Process> {
    let stat = std::fs::read_to_string(folder.join("stat"))?;
    let field = |number: usize| stat.rsplit_once(") ")?.1.split(' ').nth(number - 3);
    let parsed = || Some((field(4)?.parse().ok()?, field(22)?.parse().ok()?));
    let (parent, start_ticks) = parsed().ok_or_else(|| io::Error::other(format!("unexpected stat: {stat}")))?;
    Ok(Process {
        command_line: String::from_utf8_lossy(&std::fs::read(folder.join("cmdline"))?).into_owned(),
        folder,
        parent,
        start_ticks,
    })
}

fn descendants(processes: &BTreeMap<u32, Process>, ancestor: u32) -> Option<Group> {
    let (mut parents, mut found) = (vec![ancestor], Vec::new());
    while let Some(parent) = parents.pop() {
        for (pid, child) in processes.iter().filter(|(_, process)| process.parent == parent) {
            parents.push(*pid);
            found.push(child);
        }
    }
    Some(Group {
        start_ticks: found.iter().map(|process| process.start_ticks).min()?,
        folders: found.iter().map(|process| process.folder.clone()).collect(),
    })
}

fn bytes(smaps: &str, label: &str) -> Result<u64> {
    let line = smaps.lines().find_map(|line| line.strip_prefix(label));
    let line = line.with_context(|| format!("no {label} in {smaps:?}"))?;
    Ok(line.trim().trim_end_matches(" kB").parse::<u64>()? << 10)
}

/// A process, or its whole host, may end while it is being read.
fn unless_ended<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound || Errno::from_io_error(&error) == Some(Errno::SRCH) => {
            Ok(None)
        }
        other => other.map(Some),
    }
}

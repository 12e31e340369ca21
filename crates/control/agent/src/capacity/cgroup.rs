//! Limits the CPU of database servers through a delegated cgroup, of version 2 or 1.
//!
//! Invariants:
//! - No memory limit is set, because it would kill backends.
//! - Only a server is limited. Its instance process ships the log and renews the lease without delay.
//! - Nothing outside the delegated cgroup is changed, and nothing inside it until a server is to be limited.

use std::fs;
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use rustix::fs::{Access, access, getxattr};
use rustix::io::Errno;

const MOUNT_POINT: &str = "/sys/fs/cgroup";
/// In version 2, a cgroup with limited children can have no processes itself. They move to this child.
const DAEMONS: &str = "daemons";
/// A throttled server waits for less than this.
const PERIOD_US: f64 = 50_000.0;
/// How often the processes are moved while they keep starting others.
const MOVE_PASSES_MAX: usize = 10;

/// The delegated cgroup, which has a child for each serverless instance.
pub(super) struct Cgroups {
    root: PathBuf,
    is_unified: bool,
    /// Distinguishes the children of this directory from those of others that use the same cgroup.
    prefix: String,
}

impl Cgroups {
    /// The configured cgroup, or else the agent's own one. The error says why CPU cannot be limited.
    pub(super) fn find(configured: Option<PathBuf>, directory: &Path) -> Result<Cgroups> {
        let root = configured
            .or_else(own_if_delegated)
            .context("no cgroup is delegated to Borealis")?;
        let controllers = fs::read_to_string(root.join("cgroup.controllers")).unwrap_or_default();
        let is_unified = controllers.split_whitespace().any(|name| name == "cpu");
        ensure!(
            is_unified || root.join("cpu.cfs_quota_us").exists(),
            "{} is not a cgroup with the cpu controller",
            root.display()
        );
        let directory = fs::metadata(directory)?;
        let prefix = format!("server-{}-{}-", directory.dev(), directory.ino());
        Ok(Cgroups {
            root,
            is_unified,
            prefix,
        })
    }

    /// Limits the server of the instance with this id, with all its present and future processes.
    pub(super) fn limit(&self, id: &str, server: u32, cpus: f64) -> Result<()> {
        let group = self.root.join(format!("{}{id}", self.prefix));
        let limit = || {
            if self.is_unified {
                self.enable_controller()?;
            }
            fs::create_dir_all(&group)?;
            self.set_quota(&group, Some(cpus))?;
            if !members(&group)?.contains(&server) {
                // The parent comes first, so that no child is started outside after the listing.
                attach(&group, server)?;
                supervision::descendants(server)?
                    .iter()
                    .try_for_each(|child| attach(&group, child.pid()))?;
            }
            io::Result::Ok(())
        };
        limit().with_context(|| format!("the cgroup {} cannot be used", self.root.display()))
    }

    /// Lifts the limits of all other instances, and removes their cgroups once these are empty.
    pub(super) fn retain(&self, is_limited: impl Fn(&str) -> bool) -> Result<()> {
        for entry in fs::read_dir(&self.root)? {
            let group = entry?.path();
            let id = group
                .file_name()
                .and_then(|name| name.to_str()?.strip_prefix(&self.prefix));
            if id.is_some_and(|id| !is_limited(id)) {
                let released = match fs::remove_dir(&group) {
                    Err(error) if error.kind() == ErrorKind::ResourceBusy => self.set_quota(&group, None),
                    removed => removed,
                };
                released.with_context(|| format!("release {}", group.display()))?;
            }
        }
        Ok(())
    }

    fn enable_controller(&self) -> io::Result<()> {
        let daemons = self.root.join(DAEMONS);
        // The root of the whole hierarchy has no type, and may keep its processes.
        let has_to_be_empty = self.root.join("cgroup.type").exists();
        for _ in 0..MOVE_PASSES_MAX {
            let pids = members(&self.root)?;
            if pids.is_empty() || !has_to_be_empty {
                return write(&self.root, "cgroup.subtree_control", "+cpu");
            }
            fs::create_dir_all(&daemons)?;
            pids.into_iter().try_for_each(|pid| attach(&daemons, pid))?;
        }
        Err(ErrorKind::ResourceBusy.into())
    }

    fn set_quota(&self, group: &Path, cpus: Option<f64>) -> io::Result<()> {
        let quota = |unlimited: &str| cpus.map_or(unlimited.to_owned(), |cpus| format!("{:.0}", cpus * PERIOD_US));
        if self.is_unified {
            return write(group, "cpu.max", &format!("{} {PERIOD_US}", quota("max")));
        }
        write(group, "cpu.cfs_period_us", &PERIOD_US.to_string())?;
        write(group, "cpu.cfs_quota_us", &quota("-1"))
    }
}

/// The agent's cgroup of version 2, if systemd has marked it as delegated, or if it is a container's own and is writable.
fn own_if_delegated() -> Option<PathBuf> {
    let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
    let mut own = Path::new(MOUNT_POINT).join(groups.lines().find_map(|line| line.strip_prefix("0::/"))?);
    if own.ends_with(DAEMONS) {
        own.pop();
    }
    let mut mark = [0u8];
    let is_marked = getxattr(&own, "user.delegate", &mut mark).is_ok() && mark == *b"1";
    let is_container = own == Path::new(MOUNT_POINT) && own.join("cgroup.type").exists();
    ((is_marked || is_container) && access(&own, Access::WRITE_OK).is_ok()).then_some(own)
}

fn members(group: &Path) -> io::Result<Vec<u32>> {
    let pids = fs::read_to_string(group.join("cgroup.procs"))?;
    pids.lines().map(|pid| pid.parse().map_err(io::Error::other)).collect()
}

/// A process that has exited meanwhile is no error.
fn attach(group: &Path, pid: u32) -> io::Result<()> {
    match write(group, "cgroup.procs", &pid.to_string()) {
        Err(error) if Errno::from_io_error(&error) == Some(Errno::SRCH) => Ok(()),
        attached => attached,
    }
}

fn write(group: &Path, file: &str, value: &str) -> io::Result<()> {
    fs::OpenOptions::new()
        .write(true)
        .open(group.join(file))?
        .write_all(value.as_bytes())
}

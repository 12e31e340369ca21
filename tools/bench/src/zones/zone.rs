//! One zone of a system: a host with an emulated disk, whose servers share one cgroup's memory.

use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use harness::hosts::{Host, Network};
use rustix::fs::{Advice, fadvise, syncfs};

use crate::memory::Host as Cgroup;
use crate::peers::limited_disk::{Limit, LimitedDisk};
use crate::system::output_of;

pub const DISK_LIMIT: Limit = Limit::Gp3;
pub const DISK_LATENCY: Duration = Duration::from_millis(1);
pub const ROUND_TRIP: Duration = Duration::from_millis(1);

pub struct Zone<'a> {
    pub host: Host,
    pub disk: LimitedDisk,
    /// The same zone of the other system has it too.
    pub cgroup: &'a Cgroup,
}

impl<'a> Zone<'a> {
    /// At first nothing is limited or delayed.
    pub fn new(network: &Network, name: &str, cgroup: &'a Cgroup) -> Result<Zone<'a>> {
        let host = network.add_host(name)?;
        host.kill()?;
        let disk = LimitedDisk::mount_from(&host.disk(), &network.shared_folder().join(format!("{host:?}")))?;
        host.boot()?;
        Ok(Zone { host, disk, cgroup })
    }

    /// Runs a shell script on the host. What it starts counts against the zone's memory.
    pub fn start(&self, script: &str) -> Result<()> {
        let processes = self.cgroup.processes_file();
        let script = format!("echo 0 >'{}'; {script}", processes.display());
        self.host.shell(&script).map(drop)
    }

    pub fn limit_disk(&mut self, is_limited: bool) -> Result<()> {
        match is_limited {
            true => self.disk.limit_with_latency(DISK_LIMIT, DISK_LATENCY).map(drop),
            false => self.disk.limit(Limit::None).map(drop),
        }
    }

    /// Removes the disk's files from the kernel's cache. No server may be running.
    pub fn drop_caches(&self) -> Result<()> {
        syncfs(File::open(self.disk.folder())?)?;
        drop_cached_files(self.disk.folder())
    }

    /// Ends all processes, and copies the logs to where the harness checks and keeps them.
    pub fn shut_down(&self) -> Result<()> {
        self.host.kill()?;
        let logs = self.host.disk().with_extension("logs");
        std::fs::create_dir(&logs)?;
        let mut copy = Command::new("find");
        copy.args(". -type f -path */log/* -exec cp --parents -t".split(' '));
        output_of(copy.arg(logs).args(["{}", "+"]).current_dir(self.disk.folder())).map(drop)
    }
}

fn drop_cached_files(folder: &Path) -> Result<()> {
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        match entry.file_type()? {
            kind if kind.is_dir() => drop_cached_files(&entry.path())?,
            kind if kind.is_file() => fadvise(File::open(entry.path())?, 0, None, Advice::DontNeed)?,
            _ => {}
        }
    }
    Ok(())
}

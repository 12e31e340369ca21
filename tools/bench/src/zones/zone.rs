//! One zone of a system: a host with an emulated disk, whose servers share one cgroup's memory.

use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use harness::hosts::{DISK, Host, Network};
use rustix::fs::{Advice, fadvise, syncfs};

use super::limited_disk::{Limit, LimitedDisk};
use crate::memory::Host as Cgroup;
use crate::output::output_of;

/// The baseline of Amazon EBS gp3.
pub const DISK_LIMIT: Limit = Limit {
    requests_a_second: 3000.0,
    bytes_a_second: (125 << 20) as f64,
    latency: Duration::from_millis(1),
};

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
        let disk = LimitedDisk::mount(&host.disk(), &network.shared_folder().join(format!("{host:?}")))?;
        host.boot()?;
        Ok(Zone { host, disk, cgroup })
    }

    /// Runs a shell script on the host. What it starts counts against the zone's memory.
    pub fn start(&self, script: &str) -> Result<()> {
        let processes = self.cgroup.processes_file();
        let script = format!("echo 0 >'{}'; {script}", processes.display());
        self.host.shell(&script).map(drop)
    }

    /// Writes a stock server's `server.key` and `server.crt` into its data directory.
    pub fn make_certificate(&self, owner: &str) -> Result<()> {
        let script = format!(
            "cd {DISK}/data; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=stock \
                 -keyout server.key -out server.crt
             chown {owner} server.key server.crt; chmod 600 server.key"
        );
        self.host.shell(&script).map(drop)
    }

    pub fn limit_disk(&mut self, is_limited: bool) -> Result<()> {
        self.disk.limit(if is_limited { &DISK_LIMIT } else { &Limit::NONE })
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

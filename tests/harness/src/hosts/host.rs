//! One host: its namespaces, its disk, and the commands that run on it.

use std::ffi::OsStr;
use std::net::IpAddr;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, MutexGuard};

use anyhow::{Context, Result, ensure};

use super::lan::{Lan, create_public_folder, interface_script, locked, run_script};
use super::wan;
use crate::{Lines, SOON, checked, program};

/// Where each host sees its own disk.
pub const DISK: &str = "/run/disk";
/// Where each host sees its data directory.
pub const DIRECTORY: &str = "/run/disk/borealis";

/// Process 1 of a host, with its name in `$0` and its disk in `$1`. It prints its process ID as the scenario sees it, and ignores
/// SIGCHLD so that the kernel reaps orphans.
const BOOT: &str = r#"read pid rest </proc/self/stat
    mount -t proc proc /proc; mount -t tmpfs tmpfs /dev/shm; mount -t tmpfs -o mode=755 tmpfs /run
    mkdir /run/disk; mount --bind "$1" /run/disk
    for disk in "${1%/*}"/*.ext4; do test ! -e "$disk" || umount -n -l "${disk%.ext4}"; done; mount -t tmpfs -o ro tmpfs "${1%/*}"
    cat /proc/sys/kernel/random/uuid >/run/boot_id; mount --bind /run/boot_id /proc/sys/kernel/random/boot_id
    echo "$0" >/proc/sys/kernel/hostname
    echo "$pid"; exec env --ignore-signal=CHLD sleep infinity"#;

/// A handle of a machine on the private network.
#[derive(Clone)]
pub struct Host {
    pub(super) lan: Arc<Lan>,
    pub(super) number: u8,
    address: IpAddr,
    zone: String,
    region: Option<u8>,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
pub(super) struct State {
    /// While it runs: `unshare`, and the ID of the host's process 1.
    pub init: Option<(Child, String)>,
    pub delay_line: Option<Child>,
    pub name: Option<String>,
    pub is_cut: bool,
    pub is_member: bool,
    pub has_endpoint: bool,
    /// The environment that shifts its wall clock.
    pub clock: Vec<String>,
}

impl Host {
    pub(super) fn create(lan: Arc<Lan>, number: u8, address: IpAddr, zone: &str, region: Option<u8>) -> Result<Host> {
        let host = Host {
            lan,
            number,
            address,
            zone: zone.to_owned(),
            region,
            state: Arc::default(),
        };
        create_public_folder(&host.disk())?;
        host.boot()?;
        Ok(host)
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        locked(&self.state)
    }

    /// Starts a host that was killed, and connects it. Borealis is not started.
    pub fn boot(&self) -> Result<()> {
        ensure!(self.state().init.is_none(), "{self:?} is running");
        let mut holder = Command::new("unshare")
            .args("--net --mount --pid --ipc --uts --fork --kill-child sh -ec".split(' '))
            .args([BOOT, &format!("{self:?}")])
            .arg(self.disk())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(std::fs::File::create(self.log_folder()?.join("boot.log"))?)
            .spawn()?;
        let output = Lines::of(holder.stdout.take().context("the output of unshare")?);
        let pid = output.wait_for("that the host has booted", SOON, |_| true)?;
        let port = format!("port{}", self.number);
        run_script(&format!(
            "ip link add {port} type veth peer name eth0 netns {pid}; ip link set {port} mtu 9000 master lan up"
        ))?;
        self.state().init = Some((holder, pid));
        self.state().is_cut = false;
        self.shell(&interface_script("eth0", self.number))?;
        self.region
            .map_or(Ok(()), |region| self.shell(&wan::route_script(region)).map(drop))
    }

    /// The address at which Borealis listens.
    pub fn address(&self) -> IpAddr {
        self.address
    }

    /// The zone that `up` and `join` name.
    pub fn zone(&self) -> &str {
        &self.zone
    }

    /// [`DISK`], as the scenario sees it.
    pub fn disk(&self) -> PathBuf {
        self.lan.root.join("disks").join(format!("{self:?}"))
    }

    /// [`DIRECTORY`], as the scenario sees it.
    pub fn directory(&self) -> PathBuf {
        self.disk().join("borealis")
    }

    /// Its `/proc`, as the scenario sees it. The process IDs in it are the host's own. `None` means that it is not running.
    pub fn proc_folder(&self) -> Option<PathBuf> {
        let state = self.state();
        state
            .init
            .as_ref()
            .map(|(_, pid)| format!("/proc/{pid}/root/proc").into())
    }

    /// A folder on its disk whose files are kept if the scenario fails.
    pub fn log_folder(&self) -> Result<PathBuf> {
        let folder = self.disk().join("log");
        create_public_folder(&folder).map(|()| folder)
    }

    /// The current log file of a daemon.
    pub fn log(&self, daemon: &str) -> Result<String> {
        let path = self.directory().join("log").join(format!("{daemon}.log"));
        std::fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))
    }

    /// A program that will run on this host. It fails if the host is not running.
    pub fn command(&self, name: impl AsRef<OsStr>) -> Command {
        let state = self.state();
        let target = state.init.as_ref().map_or("the host is not running", |(_, pid)| pid);
        let path = std::env::var("PATH").unwrap_or_default();
        let mut command = Command::new("nsenter");
        command
            .args(["--target", target])
            .args("--net --mount --pid --ipc --uts setpriv --pdeathsig KILL env".split(' '))
            .arg(format!("PATH={}:{path}", program().with_file_name("").display()))
            .arg(format!("BOREALIS_DIR={DIRECTORY}"))
            .args(locked(&self.lan.variables).iter().chain(&state.clock))
            .arg(name)
            .stdin(Stdio::null());
        command
    }

    /// Runs a shell script that must succeed, and returns its output.
    pub fn shell(&self, script: &str) -> Result<String> {
        let output = self.command("sh").args(["-ec", script]).output()?;
        checked(&format!("`{script}` on {self:?}"), output)
    }

    /// `borealis ARGUMENTS`, not started yet.
    pub fn borealis_command(&self, arguments: &[&str]) -> Command {
        crate::logs::keep_if_removed(&self.directory(), arguments);
        let mut command = self.command(program());
        command.args(arguments);
        command
    }

    /// Runs a command that must succeed, and returns its output.
    pub fn borealis(&self, arguments: &[&str]) -> Result<String> {
        let output = self.borealis_command(arguments).output()?;
        checked(&format!("`borealis {}` on {self:?}", arguments.join(" ")), output)
    }

    /// Runs a command that must fail, and returns its error message.
    pub fn refusal(&self, arguments: &[&str]) -> Result<String> {
        let output = self.borealis_command(arguments).output()?;
        ensure!(
            !output.status.success(),
            "`borealis {}` succeeds on {self:?}",
            arguments.join(" ")
        );
        Ok(String::from_utf8_lossy(&output.stderr).into_owned())
    }
}

impl PartialEq for Host {
    fn eq(&self, other: &Host) -> bool {
        self.number == other.number
    }
}

impl std::fmt::Debug for Host {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "machine-{}", self.number)
    }
}

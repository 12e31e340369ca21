//! Network namespaces that stand for a database host and its clients' machines. None of them has a route to the real network.

use std::ffi::OsStr;
use std::io::Read;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use harness::run_tool;

/// Set in a test that already runs in a namespace of its own.
const INSIDE_VARIABLE: &str = "BOREALIS_TEST_IN_NAMESPACE";
const HOST_SETUP: &str = "ip link set lo up; ip link add lan type bridge; ip link set lan address 02:00:00:00:00:01 up
    ip address add 192.0.2.1/24 dev lan; ip address add 2001:db8::1/64 dev lan nodad";

/// The addresses of the database host.
pub const HOST: &str = "192.0.2.1";
pub const HOST_V6: &str = "2001:db8::1";

/// A process that is killed when this is dropped.
pub struct Running(pub Child);

impl Drop for Running {
    fn drop(&mut self) {
        if let Err(error) = self.0.kill().and_then(|()| self.0.wait()) {
            eprintln!("stop process {}: {error}", self.0.id());
        }
    }
}

/// The namespace in which the test itself runs.
pub struct Host(());

/// Runs the calling test again in a new namespace, and `scenario` there. It must be a closure in the test's function.
pub fn on_isolated_host(scenario: impl FnOnce(Host) -> Result<()>) -> Result<()> {
    if std::env::var_os(INSIDE_VARIABLE).is_some() {
        return scenario(Host(()));
    }
    let isolated = |script: &str| {
        let mut command = Command::new("unshare");
        command.args(["--net", "sh", "-ec", &format!("{HOST_SETUP}; {script}"), "sh"]);
        command
    };
    if let Err(error) = run_tool(&mut isolated("ip link add type veth")) {
        test_support::skip(format!(
            "it needs iproute2 and the right to create network namespaces: {error}"
        ));
        return Ok(());
    }
    let (_, path) = std::any::type_name_of_val(&scenario)
        .split_once("::")
        .context("a path in this crate")?;
    let output = isolated("exec \"$@\"")
        .arg(std::env::current_exe()?)
        .args(["--exact", path.trim_end_matches("::{{closure}}")])
        .env(INSIDE_VARIABLE, "1")
        .stderr(Stdio::inherit())
        .output()?;
    let report = String::from_utf8_lossy(&output.stdout);
    ensure!(output.status.success() && report.contains(" 1 passed"), "{report}");
    Ok(())
}

/// Another namespace on the host's network.
pub struct Machine(Running);

impl Host {
    /// Adds a machine whose addresses end in this number.
    pub fn add_machine(&self, number: u8) -> Result<Machine> {
        let mut holder = Command::new("unshare");
        holder.args(["--net", "sh", "-c", "echo; exec cat"]);
        let mut holder = Running(holder.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?);
        holder.0.stdout.as_mut().context("its output")?.read_exact(&mut [0])?;
        let (pid, machine) = (holder.0.id(), Machine(holder));
        let cable = format!(
            "ip link add port{number} type veth peer name eth0 netns {pid}; ip link set port{number} master lan up"
        );
        run_tool(Command::new("sh").args(["-ec", &cable]))?;
        let addresses = format!(
            "ip link set eth0 up; ip address add 192.0.2.{number}/24 dev eth0
             ip address add 2001:db8::{number}/64 dev eth0 nodad"
        );
        run_tool(machine.command("sh").args(["-ec", &addresses]))?;
        Ok(machine)
    }
}

impl Machine {
    /// A program that will run on this machine.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command
            .arg(format!("--net=/proc/{}/ns/net", self.0.0.id()))
            .arg(program)
            .stdin(Stdio::null());
        command
    }
}

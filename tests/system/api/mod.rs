//! The AWS API, monitoring and the console. Their real clients are Python programs, so most tests are the pytest files beside this one.

mod hosts;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// Gives the command a network with loopback alone, so that no client can reach AWS and no port is in use.
const WITH_LOOPBACK_ONLY: [&str; 5] = ["--net", "sh", "-c", "ip link set lo up && exec \"$@\"", "sh"];

fn python() -> PathBuf {
    let checkout = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    checkout.join(test_support::PYTHON_ENVIRONMENT).join("bin/python")
}

fn pytest(markers: &str) -> Result<()> {
    let mut command = Command::new(python());
    if rustix::process::geteuid().is_root() {
        command = Command::new("unshare");
        command.args(WITH_LOOPBACK_ONLY).arg(python());
    }
    command.args(["-m", "pytest", "--quiet", "--tb=short", "--durations=10", "-m", markers]);
    command.env("BOREALIS_PROGRAM", harness::program());
    let status = command
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/api"))
        .status();
    let status = status.context("run pytest, which `make dependencies` installs")?;
    ensure!(status.success(), "pytest failed ({status})");
    Ok(())
}

#[test]
fn the_clients_pass_the_short_tests() -> Result<()> {
    pytest("not long")
}

#[test]
#[ignore = "takes minutes"]
fn the_clients_pass_the_long_tests() -> Result<()> {
    // This needs the network, which the tests do not have.
    let installed = Command::new(python())
        .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/api/test_moto.py"))
        .status()?;
    ensure!(installed.success(), "moto's tests could not be installed");
    pytest("long")
}

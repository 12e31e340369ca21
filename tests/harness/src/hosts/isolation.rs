//! Runs the calling program again in private namespaces, and cleans up after it.

use std::ffi::OsStr;
use std::os::unix::process::CommandExt;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use super::network::Network;
use crate::{new_directory, run_tool};

/// The directory of the scenario. It is set only inside the namespaces.
const ROOT_VARIABLE: &str = "BOREALIS_TEST_HOSTS_ROOT";
/// This file proves that the scenario has run to its end. A test program also succeeds if its filter matches no test.
const PASSED: &str = "passed";
/// Waits until its input is closed, copies the logs from `$0` to `$1`, and removes `$0`. Dying processes may delay the removal.
const CLEANUP: &str = r#"cat; mkdir -p "$1"
    cd "$0/disks" && find . -type f -path '*/log/*' -exec cp --parents -t "$1" {} +
    for attempt in 1 2 3 4 5; do rm -rf "$0" && exit; sleep 1; done; exit 1"#;

/// Runs `scenario` on a private network. It must be a closure in the test's function, because the test is started again by its name.
pub fn isolated(scenario: impl FnOnce(&Network) -> Result<()>) -> Result<()> {
    if let Some(root) = std::env::var_os(ROOT_VARIABLE) {
        return run_inside(Path::new(&root), scenario);
    }
    if let Err(error) = check_privileges() {
        test_support::skip(format!("{error:#}"));
        return Ok(());
    }
    let path = std::any::type_name_of_val(&scenario).split_once("::");
    let test = path.context("a path in a crate")?.1.trim_end_matches("::{{closure}}");
    let arguments = ["--exact", test, "--include-ignored", "--nocapture"];
    run_again(&test.replace("::", "-"), None, arguments, Stdio::null())
}

/// The same for a program that is not a test. It is started again with the same arguments.
pub fn isolated_program(name: &str, scenario: impl FnOnce(&Network) -> Result<()>) -> Result<()> {
    isolated_program_with_logs(name, None, scenario)
}

/// The same, with the folder in which the hosts' logs are kept after a failure. That folder is removed after a success.
pub fn isolated_program_with_logs(
    name: &str,
    logs: Option<&Path>,
    scenario: impl FnOnce(&Network) -> Result<()>,
) -> Result<()> {
    if let Some(root) = std::env::var_os(ROOT_VARIABLE) {
        return run_inside(Path::new(&root), scenario);
    }
    check_privileges()?;
    run_again(name, logs, std::env::args_os().skip(1), Stdio::inherit())
}

fn check_privileges() -> Result<()> {
    run_tool(in_namespaces("ip").args(["link", "add", "type", "veth"]))
        .context("hosts need iproute2 and the right to create namespaces, which root has")
}

/// The shell stays as process 1 and reaps orphans. When the calling thread ends, the kernel kills everything in the namespaces.
fn in_namespaces(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("setpriv");
    command
        .args("--pdeathsig KILL unshare --net --mount --pid --fork --kill-child --mount-proc".split(' '))
        .args(["sh", "-ec", "mount -t tmpfs -o mode=755 tmpfs /run; \"$@\"; exit", "sh"])
        .arg(program)
        .stdin(Stdio::null());
    command
}

fn run_again(
    name: &str,
    logs: Option<&Path>,
    arguments: impl IntoIterator<Item = impl AsRef<OsStr>>,
    output: Stdio,
) -> Result<()> {
    let root = new_directory("hosts");
    let logs = match (logs, std::env::var_os(test_support::LOGS_VARIABLE)) {
        (Some(logs), _) => std::path::absolute(logs)?,
        (None, Some(folder)) => std::path::absolute(PathBuf::from(folder).join(name))?,
        (None, None) => root.with_extension("logs"),
    };
    // In a process group of its own, it survives a signal to the test's group.
    let mut cleanup = Command::new("sh")
        .args(["-c", CLEANUP])
        .args([&root, &logs])
        .process_group(0)
        .stdin(Stdio::piped())
        .spawn()?;
    let status = in_namespaces(std::env::current_exe()?)
        .args(arguments)
        .env(ROOT_VARIABLE, &root)
        .stdout(output)
        .status();
    let has_passed = root.join(PASSED).exists();
    ensure!(cleanup.wait()?.success(), "{} cannot be removed", root.display());
    ensure!(
        status?.success() && has_passed,
        "{name} failed; the logs of its hosts are in {}",
        logs.display()
    );
    Ok(std::fs::remove_dir_all(logs)?)
}

fn run_inside(root: &Path, scenario: impl FnOnce(&Network) -> Result<()>) -> Result<()> {
    let network = Network::create(root)?;
    let outcome = catch_unwind(AssertUnwindSafe(|| scenario(&network)));
    if !matches!(outcome, Ok(Ok(())))
        && let Err(error) = network.save_status()
    {
        eprintln!("save the last status: {error:#}");
    }
    let checked = crash_check::check(&root.join("disks"));
    if let Err(report) = &checked {
        eprintln!("{report}");
    }
    outcome.unwrap_or_else(|panic| resume_unwind(panic))?;
    ensure!(checked.is_ok(), "the logs of the hosts did not pass their check");
    Ok(std::fs::write(root.join(PASSED), "")?)
}

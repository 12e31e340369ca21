//! Runs the benchmark again in private mount, network and PID namespaces.
//!
//! When it ends, also by Ctrl-C or `kill -9`, the kernel ends its servers and releases its mounts and loop devices.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use harness::run_tool;

/// It is set only inside the namespaces.
const INSIDE_VARIABLE: &str = "BOREALIS_BENCH_ISOLATED";
/// The inner shell is process 1 and reaps orphans. `unshare` holds the mounts until all processes have exited: a disk's server
/// that was the last to leave the mount namespace would wait for itself.
const SUPERVISOR: &str = r#"
    unshare --net --mount --pid --fork --mount-proc sh -ec 'ip link set lo up; "$@"; exit' sh "$0/bench" "$@"
    status=$?; rm -rf "$0"; exit $status"#;

/// Runs `benchmark` with its own temporary directory, and with `program` as `borealis` if one is given.
pub fn isolated(program: Option<&Path>, benchmark: impl FnOnce() -> Result<()>) -> Result<()> {
    if std::env::var_os(INSIDE_VARIABLE).is_some() {
        std::thread::spawn(exit_with_caller);
        prioritize();
        return benchmark();
    }
    ensure!(rustix::process::geteuid().is_root(), "this benchmark needs root");
    let program = program.map_or_else(harness::program, Path::to_owned);
    let program = program
        .canonicalize()
        .with_context(|| format!("find {}", program.display()))?;
    // The name is short, because the paths of the sockets below it are limited.
    let directory = std::env::temp_dir().join(format!("bench-{}", std::process::id()));
    std::fs::create_dir(&directory).with_context(|| format!("create {}", directory.display()))?;
    // The harness runs the `borealis` beside the calling program.
    std::fs::copy(std::env::current_exe()?, directory.join("bench"))?;
    std::fs::copy(program, directory.join("borealis"))?;
    let mut supervisor = Command::new("sh")
        .args(["-c", SUPERVISOR])
        .arg(&directory)
        .args(std::env::args_os().skip(1))
        .env(INSIDE_VARIABLE, "1")
        .env("TMPDIR", &directory)
        .process_group(0)
        .stdin(Stdio::piped())
        .spawn()?;
    let _open_until_exit = supervisor.stdin.take();
    ensure!(supervisor.wait()?.success(), "the benchmark failed");
    Ok(())
}

/// Exits when the calling process closes this one's standard input.
fn exit_with_caller() {
    let _ends_also_on_error = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
    std::process::exit(1);
}

/// Lets the main thread run ahead of the busy servers. Its children keep the normal priority.
pub fn prioritize() {
    let pid = std::process::id().to_string();
    if let Err(error) = run_tool(Command::new("chrt").args(["--fifo", "--reset-on-fork", "--pid", "1", &pid])) {
        eprintln!("timing is less exact without a real-time priority: {error:#}");
    }
}

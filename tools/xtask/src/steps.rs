//! The steps of the commands, each a command that is printed before it runs.

use std::ffi::OsStr;
use std::process::{Command, Stdio};
use std::thread::ScopedJoinHandle;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};

/// The crate whose JavaScript is linted and type-checked.
pub const CONSOLE: &str = "crates/api/console";
/// Cargo's arguments for the lints.
pub const CLIPPY: &str = "clippy --release --workspace --all-targets --locked --quiet -- -D warnings";

/// A program without the variables that describe xtask's own package. Build scripts watch those, so a cargo that saw them would
/// build again what a person's cargo has built.
pub fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
    command
}

/// Runs a command, shown before and timed after; one that fails is an error.
pub fn run(environment: &[(&str, &str)], program: &str, arguments: &[&str]) -> Result<()> {
    let shown: Vec<String> = environment
        .iter()
        .map(|(name, value)| format!("{name}={value:?} "))
        .collect();
    println!("==> {}{program} {}", shown.concat(), arguments.join(" "));
    let started = Instant::now();
    let status = command(program)
        .envs(environment.iter().copied())
        .args(arguments)
        .status()
        .with_context(|| format!("start {program}"))?;
    if !status.success() {
        bail!("{program} {} failed ({status})", arguments.join(" "));
    }
    println!("    {:.0} s", started.elapsed().as_secs_f64());
    Ok(())
}

/// The standard output of a command that must succeed.
pub fn output_of(command: &mut Command) -> Result<String> {
    let output = command.stderr(Stdio::inherit()).output();
    let output = output.with_context(|| format!("start {command:?}"))?;
    ensure!(output.status.success(), "{command:?} failed ({})", output.status);
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Writes what is made from the code in the operator's page of metrics anew.
pub fn metrics() -> Result<()> {
    renew("BOREALIS_RENEW_METRICS_PAGE", "metrics_page")
}

/// The same in the pages of limits and settings.
pub fn limits() -> Result<()> {
    renew("BOREALIS_RENEW_LIMITS_PAGE", "limits_page")
}

/// Regenerates the command-line reference, the table of error codes and the reference of AWS actions.
pub fn cli() -> Result<()> {
    renew("BOREALIS_RENEW_CLI_PAGES", "the_reference_has")
}

/// Runs the test that compares a page with the code, and that writes it where `variable` is set.
fn renew(variable: &str, test: &str) -> Result<()> {
    let arguments = [
        "test",
        "--release",
        "--locked",
        "--quiet",
        "--package",
        "borealis",
        test,
    ];
    run(&[(variable, "1")], "cargo", &arguments)
}

/// Where cargo builds.
pub fn target_folder() -> String {
    std::env::var("CARGO_TARGET_DIR").unwrap_or_else(|_| "target".to_owned())
}

/// Where cargo puts a program of this name.
pub fn program(name: &str) -> String {
    format!("{}/release/{name}", target_folder())
}

/// Runs one of a package's benches.
pub fn bench(package: &str, name: &str) -> Result<()> {
    run(
        &[],
        "cargo",
        &["bench", "--locked", "--package", package, "--bench", name],
    )
}

/// Runs a program that was built.
pub fn built(name: &str, arguments: &[&str]) -> Result<()> {
    run(&[], &program(name), arguments)
}

/// Builds one package and runs its program.
pub fn package(name: &str, arguments: &[&str]) -> Result<()> {
    let run_it = ["run", "--release", "--locked", "--quiet", "--package", name, "--"];
    run(&[], "cargo", &[&run_it, arguments].concat())
}

/// Runs the Python that has the tests' packages.
pub fn python(arguments: &[&str]) -> Result<()> {
    run(
        &[],
        &format!("{}/bin/python", test_support::PYTHON_ENVIRONMENT),
        arguments,
    )
}

/// The result of a thread; its panic continues in the caller.
pub fn joined<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

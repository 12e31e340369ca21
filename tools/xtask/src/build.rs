//! Cargo's builds, with their progress.
//!
//! Cargo shows its own progress only on a terminal, and counts hundreds of small libraries like the few crates that take the time.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::steps;

/// With fewer packages or without `--examples`, Cargo gives the dependencies other features than the tests do, and builds them twice.
const WORKSPACE: &str = "--release --workspace --lib --bins --examples";
/// Lowers the optimization level of test code.
const COMPILER_WRAPPER: &str = "tools/xtask/test-compiler.sh";
const REPORT_INTERVAL: Duration = Duration::from_secs(20);
/// The crates that remain are named once they are this few.
const NAMED_MAX: usize = 6;

/// Builds `borealis` and nothing else, in the profile that is quick to compile.
pub fn program() -> Result<()> {
    println!("==> The first build takes about 15 minutes on two cores.");
    cargo(&[], "--release --package borealis").map(drop)
}

/// Builds `borealis` with full optimization and for every version of PostgreSQL. Returns its path.
pub fn distribution() -> Result<String> {
    println!("==> A fully optimized build takes several times as long as that of `make up`.");
    cargo(
        &[("BOREALIS_POSTGRESQL_MAJORS", "all")],
        "--profile dist --package borealis",
    )?;
    Ok(format!("{}/dist/borealis", steps::target_folder()))
}

/// Builds every library and program.
pub fn workspace() -> Result<()> {
    cargo(&[], WORKSPACE).map(drop)
}

/// The same for the versions of PostgreSQL that this variable names.
pub fn workspace_with((name, value): (&str, String)) -> Result<()> {
    cargo(&[(name, &value)], WORKSPACE).map(drop)
}

/// Builds the test programs too, and returns Cargo's description of each artifact.
pub fn with_tests(variable: (&str, &str)) -> Result<Vec<Value>> {
    // The user's own wrapper, such as a cache, takes precedence.
    let wrapper = std::env::var_os("RUSTC_WRAPPER").unwrap_or(std::path::absolute(COMPILER_WRAPPER)?.into());
    cargo(
        &[variable, ("RUSTC_WRAPPER", &wrapper.to_string_lossy())],
        &format!("{WORKSPACE} --tests"),
    )
}

fn cargo(environment: &[(&str, &str)], arguments: &str) -> Result<Vec<Value>> {
    println!("==> cargo build {arguments}");
    let mut progress = Progress::new(&packages(arguments.contains("--workspace"))?);
    let mut process = steps::command("cargo")
        .args([
            "build",
            "--locked",
            "--quiet",
            "--message-format=json-render-diagnostics",
        ])
        .args(arguments.split(' '))
        .envs(environment.iter().copied())
        .stdout(Stdio::piped())
        .spawn()
        .context("start cargo")?;
    let (output, (sender, lines)) = (process.stdout.take().context("cargo's output")?, channel());
    std::thread::spawn(move || BufReader::new(output).lines().try_for_each(|line| sender.send(line)));
    let (began, mut reported, mut artifacts) = (Instant::now(), Instant::now(), Vec::new());
    loop {
        match lines.recv_timeout(REPORT_INTERVAL.saturating_sub(reported.elapsed())) {
            Ok(line) => {
                let message: Value = serde_json::from_str(&line?).context("read what Cargo has built")?;
                if message["reason"] == "compiler-artifact" {
                    progress.note(&message);
                    artifacts.push(message);
                }
            }
            Err(RecvTimeoutError::Timeout) => {
                let seconds = began.elapsed().as_secs();
                println!("    {:2}:{:02}  {progress}", seconds / 60, seconds % 60);
                reported = Instant::now();
            }
            Err(RecvTimeoutError::Disconnected) => break,
        }
    }
    let status = process.wait()?;
    ensure!(status.success(), "cargo build {arguments} failed ({status})");
    println!("    {} s", began.elapsed().as_secs());
    Ok(artifacts)
}

/// The packages of a build, one in each line: `NAME vVERSION`, followed by ` (PATH)` if it is in the workspace.
fn packages(is_workspace: bool) -> Result<String> {
    let selection: &[&str] = if is_workspace {
        &["--workspace"]
    } else {
        &["--package=borealis", "--edges=no-dev"]
    };
    steps::output_of(
        steps::command("cargo")
            .args(["tree", "--locked", "--quiet", "--prefix=none"])
            .args(selection),
    )
}

/// The packages that have not been compiled yet.
struct Progress {
    libraries: BTreeSet<String>,
    own: BTreeSet<String>,
    libraries_count: usize,
    own_count: usize,
    tests_count: usize,
}

impl Progress {
    fn new(packages: &str) -> Progress {
        let names = |is_own| {
            let lines = packages.lines().filter(move |line| line.contains(" (/") == is_own);
            BTreeSet::from_iter(lines.filter_map(|line| Some(line.split_once(' ')?.0.to_owned())))
        };
        let (libraries, own) = (names(false), names(true));
        Progress {
            libraries_count: libraries.len(),
            own_count: own.len(),
            tests_count: 0,
            libraries,
            own,
        }
    }

    fn note(&mut self, artifact: &Value) {
        // The ID ends with `#NAME@VERSION`, or with `/NAME#VERSION` if the folder has the package's name.
        let name = artifact["package_id"]
            .as_str()
            .and_then(|id| id.rsplit(['/', '#', '@']).nth(1));
        if let Some(name) = name.filter(|_| artifact["target"]["kind"][0] != "custom-build") {
            self.libraries.remove(name);
            self.own.remove(name);
        }
        self.tests_count += usize::from(artifact["profile"]["test"] == true);
    }
}

impl std::fmt::Display for Progress {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            out,
            "remaining: {} of {} libraries, ",
            self.libraries.len(),
            self.libraries_count
        )?;
        write!(out, "{} of Borealis's {} crates", self.own.len(), self.own_count)?;
        if (1..=NAMED_MAX).contains(&self.own.len()) {
            write!(out, " ({})", Vec::from_iter(self.own.iter().cloned()).join(", "))?;
        }
        if 0 < self.tests_count {
            write!(out, "; {} test programs are built", self.tests_count)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_package_remains_until_more_than_its_build_script_is_compiled() {
        let mut progress = Progress::new(
            "borealis v0.1.0 (/b/borealis)\nlibc v0.2.1\nring v0.17.0\nio v0.1.0 (/b/io)\nlibc v0.2.1 (*)\n",
        );
        for (id, kind) in [
            ("registry+https://example.org/index#libc@0.2.1", "lib"),
            ("registry+https://example.org/index#ring@0.17.0", "custom-build"),
            ("path+file:///b/io#0.1.0", "lib"),
        ] {
            progress.note(&serde_json::json!({"package_id": id, "target": {"kind": [kind]}}));
        }
        assert_eq!(
            progress.to_string(),
            "remaining: 1 of 2 libraries, 1 of Borealis's 2 crates (borealis)"
        );
    }
}

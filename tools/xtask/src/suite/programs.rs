//! The test programs that Cargo builds.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::steps;

/// Every run names the whole workspace: with fewer packages Cargo would choose other features, and build again.
pub const CARGO_TEST: [&str; 4] = ["test", "--release", "--workspace", "--locked"];
/// Lowers the optimisation level of test code.
const COMPILER_WRAPPER: &str = "tools/xtask/test-compiler.sh";

/// A test program.
#[derive(Clone)]
pub struct Program {
    /// The last component of `directory`.
    pub package: String,
    /// The name of an integration test; `lib`, `bin` or the like for unit tests.
    pub target: String,
    pub file: PathBuf,
    /// The package's directory, where Cargo runs its tests.
    pub directory: PathBuf,
}

impl Program {
    /// `None` if this message of Cargo announces no test program.
    fn of(message: &Value) -> Option<Program> {
        let target = Some(&message["target"]).filter(|_| message["profile"]["test"] == true)?;
        let directory = Path::new(message["manifest_path"].as_str()?).parent()?;
        Some(Program {
            package: directory.file_name()?.to_str()?.to_owned(),
            target: match (target["kind"][0].as_str()?, target["name"].as_str()?) {
                ("test", name) => name.to_owned(),
                ("bin", name) => format!("bin-{name}"),
                _ => "lib".to_owned(),
            },
            file: message["executable"].as_str()?.into(),
            directory: directory.into(),
        })
    }

    pub fn command(&self) -> Command {
        let mut command = steps::command(&self.file);
        command.current_dir(&self.directory).stdin(Stdio::null());
        command
    }

    /// The names of its tests that contain `filter`.
    pub fn tests(&self, filter: &str) -> Result<Vec<String>> {
        let listed = output_of(self.command().args(["--list", filter]))?;
        let names = listed.lines().filter_map(|line| line.strip_suffix(": test"));
        Ok(names.map(str::to_owned).collect())
    }
}

/// Builds all test programs, and returns them in the order of their packages.
pub fn build() -> Result<Vec<Program>> {
    let arguments = [&CARGO_TEST[..], &["--no-run", "--quiet"]].concat();
    // The user's own wrapper, such as a cache, takes precedence.
    let wrapper = std::env::var_os("RUSTC_WRAPPER").unwrap_or(std::path::absolute(COMPILER_WRAPPER)?.into());
    steps::run(&[("RUSTC_WRAPPER", &wrapper.to_string_lossy())], "cargo", &arguments)?;
    let messages = output_of(steps::command("cargo").args(arguments).arg("--message-format=json"))?;
    let messages: Result<Vec<Value>, _> = messages.lines().map(serde_json::from_str).collect();
    let messages = messages.context("read what Cargo has built")?;
    let mut programs = Vec::from_iter(messages.iter().filter_map(Program::of));
    programs.sort_by_key(|program| (program.directory.clone(), program.target.clone()));
    Ok(programs)
}

fn output_of(command: &mut Command) -> Result<String> {
    let output = command.stderr(Stdio::inherit()).output();
    let output = output.with_context(|| format!("start {command:?}"))?;
    ensure!(output.status.success(), "{command:?} failed ({})", output.status);
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

//! One process of a test run.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use test_support::{CONCURRENT_VARIABLE, CRASH_MARKER, LOGS_VARIABLE, SKIP_MARKER};

use super::report::Outcome;
use crate::steps;

/// A single test of a cluster, the wanted tests of any other program, or a check such as Clippy.
#[derive(Clone, Default)]
pub struct Job {
    pub name: String,
    /// The variables with which `make` runs it again.
    pub selection: String,
    pub program: PathBuf,
    pub arguments: Vec<String>,
    pub directory: PathBuf,
    pub environment: Vec<(&'static str, String)>,
}

/// What all jobs of a run are started with.
pub struct Settings {
    pub environment: Vec<(&'static str, String)>,
    /// A job that takes longer is killed, and fails.
    pub timeout: Duration,
    /// Each job has a directory here, with its output and its clusters' logs. It remains until the job passes.
    pub logs: PathBuf,
}

/// A job that has been started.
pub struct Running<'a> {
    pub job: &'a Job,
    process: Child,
    started: Instant,
    timeout: Duration,
    logs: PathBuf,
}

impl Job {
    /// A job of the same name that only reports why it cannot run.
    pub fn skipped(self, reason: &str) -> Job {
        Job {
            program: "echo".into(),
            arguments: vec![format!("{SKIP_MARKER}{reason}")],
            ..self
        }
    }

    pub fn start(&self, settings: &Settings, is_concurrent: bool) -> Result<Running<'_>> {
        let logs = settings.logs.join(self.name.replace("::", "."));
        if logs.exists() {
            kill_leftovers(&logs)?;
        }
        empty_directory(&logs)?;
        // A pipe would stay open for as long as any server that the test has left behind.
        let output = File::create(logs.join("output"))?;
        let process = steps::command(&self.program)
            .args(&self.arguments)
            .current_dir(&self.directory)
            .envs(settings.environment.iter().chain(&self.environment).cloned())
            .env_remove(CONCURRENT_VARIABLE)
            .envs(is_concurrent.then_some((CONCURRENT_VARIABLE, "1")))
            .env(LOGS_VARIABLE, &logs)
            .stdin(Stdio::null())
            .stderr(output.try_clone()?)
            .stdout(output)
            .spawn();
        Ok(Running {
            job: self,
            process: process.with_context(|| format!("start {}", self.name))?,
            started: Instant::now(),
            timeout: settings.timeout,
            logs,
        })
    }
}

impl Running<'_> {
    /// How the job has ended, if it has.
    pub fn poll(&mut self) -> Result<Option<Outcome>> {
        let failure = match self.process.try_wait()? {
            Some(status) => (!status.success()).then(|| status.to_string()),
            None if self.started.elapsed() < self.timeout => return Ok(None),
            None => {
                self.process.kill().and_then(|()| self.process.wait())?;
                Some(format!("timed out after {:?}", self.timeout))
            }
        };
        let output = String::from_utf8_lossy(&fs::read(self.logs.join("output"))?).into_owned();
        let failure = failure.or_else(|| {
            output
                .contains(CRASH_MARKER)
                .then(|| "a process crashed or restarted".to_owned())
        });
        match failure {
            Some(_) => kill_leftovers(&self.logs)?,
            None => fs::remove_dir_all(&self.logs)?,
        }
        Ok(Some(Outcome {
            name: self.job.name.clone(),
            selection: self.job.selection.clone(),
            output,
            failure,
            elapsed: self.started.elapsed(),
            logs: self.logs.clone(),
        }))
    }
}

/// Kills the daemons of a job that was killed or interrupted. They have left its session, but they keep its environment.
fn kill_leftovers(logs: &Path) -> Result<()> {
    let variable = format!("{LOGS_VARIABLE}={}", logs.display());
    let is_leftover = |process: &fs::DirEntry| {
        let environment = fs::read(process.path().join("environ")).unwrap_or_default();
        environment
            .split(|byte| *byte == 0)
            .any(|one| one == variable.as_bytes())
    };
    let pids = fs::read_dir("/proc")?
        .flatten()
        .filter(is_leftover)
        .map(|process| process.file_name());
    // The status does not matter, because a process may have died with its parent.
    steps::command("sh")
        .args(["-c", r#"kill -9 "$@""#, "sh"])
        .args(pids)
        .output()?;
    Ok(())
}

pub fn empty_directory(path: &Path) -> Result<()> {
    if path.exists() {
        fs::remove_dir_all(path).with_context(|| format!("remove {}", path.display()))?;
    }
    fs::create_dir_all(path).with_context(|| format!("create {}", path.display()))
}

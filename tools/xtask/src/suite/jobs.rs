//! The queue of test processes.

use std::ffi::OsString;
use std::fs::{self, File};
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use pg_programs::Major;

use super::areas::Area;
use super::programs::Program;
use super::report::Outcome;
use crate::majors::TEST_VARIABLE;
use crate::steps::joined;

/// The program whose top-level modules are areas.
const SYSTEM: &str = "system";
/// The programs whose tests each get a process, because each starts a cluster.
const CLUSTER_PROGRAMS: [&str; 3] = [SYSTEM, "mariadb", "upgrade"];
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// One process: a single test of a cluster, or the wanted tests of any other program.
#[derive(Clone)]
pub struct Job {
    name: String,
    program: Program,
    tests: Vec<String>,
    /// The variables with which `make` runs it again.
    selection: String,
    depends_on_version: bool,
}

impl Job {
    /// The same tests for another version of PostgreSQL, if that can change their results.
    pub fn repeated_for(&self, major: Major) -> Option<Job> {
        self.depends_on_version.then(|| Job {
            name: format!("{major}::{}", self.name),
            selection: format!("{} {TEST_VARIABLE}={major}", self.selection),
            ..self.clone()
        })
    }
}

/// The jobs of an area, or of all, for the tests whose names contain `filter`.
pub fn select(programs: &[Program], area: Option<&Area>, filter: &str) -> Result<Vec<Job>> {
    let mut jobs = Vec::new();
    for program in programs {
        let tests = program.tests(filter)?;
        let is_split = CLUSTER_PROGRAMS.contains(&program.target.as_str());
        for tests in tests.chunks(if is_split { 1 } else { usize::MAX }) {
            let (own_area, is_wanted) = if program.target == SYSTEM {
                let own = Area::named(tests[0].split("::").next().unwrap_or_default())?;
                (own, area.is_none_or(|area| area.name == own.name))
            } else {
                let own = Area::of_package(&program.package)?;
                (own, area.is_none_or(|area| area.has_package(&program.package)))
            };
            let (name, selection) = match is_split {
                true => (
                    format!("{}::{}", program.target, tests[0]),
                    format!("TEST={}", tests[0]),
                ),
                false => (
                    format!("{}::{}", program.package, program.target),
                    format!("AREA={}", own_area.name),
                ),
            };
            jobs.extend(is_wanted.then(|| Job {
                name,
                program: program.clone(),
                tests: tests.to_vec(),
                selection,
                depends_on_version: own_area.depends_on_version(),
            }));
        }
    }
    Ok(jobs)
}

/// How the jobs of one run are started.
#[derive(Clone)]
pub struct Runner {
    pub environment: Vec<(&'static str, OsString)>,
    pub arguments: &'static [&'static str],
    pub workers_count: usize,
    /// A job that takes longer is killed, and fails.
    pub timeout: Duration,
    /// Each job has a directory here, with its output and its clusters' logs. Only those of failed jobs remain.
    pub logs: PathBuf,
}

impl Runner {
    /// Runs every job once, and prints a line for each.
    pub fn run_all(&self, jobs: &[Job]) -> Result<Vec<Outcome>> {
        let taken_count = AtomicUsize::new(0);
        let next = || jobs.get(taken_count.fetch_add(1, Ordering::Relaxed));
        let work = || Vec::from_iter(std::iter::from_fn(next).map(|job| self.run(job)));
        std::thread::scope(|scope| {
            let workers = Vec::from_iter((0..self.workers_count).map(|_| scope.spawn(work)));
            workers.into_iter().flat_map(joined).collect()
        })
    }

    fn run(&self, job: &Job) -> Result<Outcome> {
        let logs = self.logs.join(job.name.replace("::", "."));
        fs::create_dir_all(&logs).with_context(|| format!("create {}", logs.display()))?;
        // A pipe would stay open for as long as any server that the test has left behind.
        let output = File::create(logs.join("output"))?;
        let mut command = job.program.command();
        command.arg("--exact").args(&job.tests).args(self.arguments);
        command
            .envs(self.environment.clone())
            .env(test_support::LOGS_VARIABLE, &logs);
        command.stderr(output.try_clone()?).stdout(output);
        let started = Instant::now();
        let mut process = command.spawn().with_context(|| format!("start {}", job.name))?;
        let failure = loop {
            if let Some(status) = process.try_wait()? {
                break (!status.success()).then(|| status.to_string());
            }
            if self.timeout < started.elapsed() {
                process.kill().and_then(|()| process.wait())?;
                break Some(format!("timed out after {:?}", self.timeout));
            }
            std::thread::sleep(POLL_INTERVAL);
        };
        let outcome = Outcome {
            name: job.name.clone(),
            selection: job.selection.clone(),
            output: String::from_utf8_lossy(&fs::read(logs.join("output"))?).into_owned(),
            failure,
            logs,
        };
        if outcome.failure.is_none() {
            fs::remove_dir_all(&outcome.logs)?;
        }
        println!(
            "{:7} {:5.0} s  {}",
            outcome.verdict(),
            started.elapsed().as_secs_f64(),
            job.name
        );
        Ok(outcome)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::suite::report::conclude;

    fn sample() -> [Program; 1] {
        let directory = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
        [Program {
            package: "tests".to_owned(),
            target: SYSTEM.to_owned(),
            file: directory.join("samples/test-program.sh"),
            directory,
        }]
    }

    fn runner(name: &str, timeout: Duration) -> Runner {
        Runner {
            environment: Vec::new(),
            arguments: &[],
            workers_count: 2,
            timeout,
            logs: std::env::temp_dir().join(format!("borealis-runner-{name}-{}", std::process::id())),
        }
    }

    #[test]
    fn each_test_of_an_area_runs_once_and_only_failures_keep_their_logs() -> Result<()> {
        let runner = runner("area", Duration::MAX);
        let mut outcomes = runner.run_all(&select(&sample(), Some(Area::named("backup")?), "")?)?;
        outcomes.sort_by_key(|outcome| outcome.name.clone());
        let seen = Vec::from_iter(outcomes.iter().map(|one| {
            format!(
                "{} {}: {}; {}",
                one.verdict(),
                one.name,
                one.counts(),
                one.logs.join("server.log").exists()
            )
        }));
        let expected = [
            "FAILED system::backup::dies: 0 passed, 1 failed, 0 skipped; true",
            "FAILED system::backup::fails: 0 passed, 1 failed, 0 skipped; true",
            "ok system::backup::passes: 1 passed, 0 failed, 0 skipped; false",
            "skipped system::backup::skips: 0 passed, 0 failed, 1 skipped; false",
        ];
        assert_eq!(seen, expected);
        assert!(conclude(&outcomes[..1], "", true).is_err());
        assert!(conclude(&outcomes[2..], "", true).is_ok());
        assert!(conclude(&outcomes[2..], "", false).is_err());
        Ok(fs::remove_dir_all(runner.logs)?)
    }

    #[test]
    fn a_test_that_hangs_is_killed() -> Result<()> {
        let runner = runner("hang", Duration::ZERO);
        let outcomes = runner.run_all(&select(&sample(), Some(Area::named("time")?), "")?)?;
        assert_eq!(outcomes[0].failure.as_deref(), Some("timed out after 0ns"));
        Ok(fs::remove_dir_all(runner.logs)?)
    }
}

//! `cargo xtask test` and `cargo xtask test-long`, for everything or for one area.
//!
//! Cargo runs one test program after the other, and most of the long ones wait for servers. Here all programs share one queue,
//! and each test of a whole cluster has its own process. The lints use the CPU time that the tests leave.

mod areas;
mod jobs;
mod programs;
mod report;

use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use pg_programs::{Folders, Major};
use test_support::{LONG_VARIABLE, SEED_VARIABLE, TEMPLATES_VARIABLE};

use crate::{fuzz, instructions, majors, steps};
use areas::Area;
use jobs::{Job, Runner};
use report::Outcome;

/// How long the simulator runs on fresh seeds; its tests have fixed ones.
const FRESH_SEEDS_SECONDS: &str = "30";
/// Runs the lints at idle priority.
const IN_SPARE_TIME: &str = "tools/xtask/in-spare-time.sh";

/// Which form of the tests runs.
#[derive(Clone, Copy, PartialEq)]
pub enum Tier {
    /// Every scenario once, with a fixed seed, several at a time.
    Short,
    /// All repetitions, time limits and ignored tests, with a fresh seed, one at a time.
    Long,
}

/// Runs the tests of `area`, or all of them with the checks of the tier. `filter` is a part of the names of the wanted tests.
pub fn run(tier: Tier, area: Option<&str>, filter: &str) -> Result<()> {
    let area = area.map(Area::named).transpose()?;
    let is_everything = area.is_none() && filter.is_empty();
    if is_everything {
        steps::check_layout()?;
    }
    let folders = match tier {
        Tier::Short => pg_programs::discover(),
        Tier::Long => majors::provide_all()?,
    };
    let versions = tested_versions(tier)?;
    steps::build()?;
    let jobs = jobs::select(&programs::build()?, area, filter)?;
    ensure!(!jobs.is_empty(), "no test has {filter:?} in its name");
    if is_everything && tier == Tier::Long {
        run_long_checks()?;
    }

    let seed = match tier == Tier::Long && std::env::var_os(SEED_VARIABLE).is_none() {
        true => RandomState::new().hash_one(0) % 1_000_000,
        false => test_support::seed(),
    };
    // Clusters are created in the temporary directory, and become templates by a rename.
    let templates = empty_directory(std::env::temp_dir().join(format!("borealis-templates-{}", std::process::id())))?;
    let runner = runner(tier, seed, &templates)?;
    println!(
        "==> {} jobs, {} at a time, {SEED_VARIABLE}={seed}",
        jobs.len(),
        runner.workers_count
    );
    let (outcomes, linted) = std::thread::scope(|scope| {
        let has_lints = is_everything && tier == Tier::Short;
        let lints = has_lints.then(|| scope.spawn(|| steps::lint(IN_SPARE_TIME, &["cargo"])));
        (
            run_for_each(&versions, &folders, &runner, &jobs),
            lints.map_or(Ok(()), steps::joined),
        )
    });
    std::fs::remove_dir_all(&templates).context("remove the cluster templates")?;

    let target = if tier == Tier::Long { "test-long" } else { "test" };
    let allows_skips = std::env::var_os("CI").is_none();
    report::conclude(
        &outcomes?,
        &format!("{SEED_VARIABLE}={seed} make {target}"),
        allows_skips,
    )?;
    if is_everything && tier == Tier::Long {
        versions.iter().try_for_each(|major| run_suites(*major, &folders))?;
    }
    linted.context("the lints failed: `make check` shows them again")
}

/// The versions of PostgreSQL to test, the default first. The long tests cover all of them unless one is selected.
fn tested_versions(tier: Tier) -> Result<Vec<Major>> {
    if let Some(major) = majors::selected()? {
        return Ok(vec![major]);
    }
    let default = *pg_programs::defaults(&pg_programs::discover())
        .first()
        .context("PostgreSQL is not installed")?;
    let others = Major::ALL
        .into_iter()
        .filter(|major| tier == Tier::Long && *major != default);
    Ok([default].into_iter().chain(others).collect())
}

/// Runs all jobs for the first version, and those that depend on the version for each other one.
fn run_for_each(versions: &[Major], folders: &Folders, runner: &Runner, jobs: &[Job]) -> Result<Vec<Outcome>> {
    let mut outcomes = Vec::new();
    for &major in versions {
        let mut runner = runner.clone();
        // With a single installation, the tests find it as a user's commands do.
        if !folders.keys().eq([&major]) {
            runner
                .environment
                .extend(majors::environment(major, folders)?.map(|(name, value)| (name, value.into())));
        }
        let repeated = Vec::from_iter(jobs.iter().filter_map(|job| job.repeated_for(major)));
        outcomes.extend(runner.run_all(if major == versions[0] { jobs } else { &repeated })?);
    }
    Ok(outcomes)
}

/// PostgreSQL's own regression and isolation suites.
fn run_suites(major: Major, folders: &Folders) -> Result<()> {
    let environment = majors::environment(major, folders)?;
    let environment = environment.each_ref().map(|(name, value)| (*name, value.as_str()));
    steps::run(&environment, &steps::program("regression"), &["regress", "isolation"])
}

fn run_long_checks() -> Result<()> {
    steps::document()?;
    steps::run(&[], "cargo", &[&programs::CARGO_TEST[..], &["--doc"]].concat())?;
    instructions::run(false)?;
    steps::built("sim", &["--seconds", FRESH_SEEDS_SECONDS])?;
    fuzz::run(&["--seconds", "1"])
}

fn runner(tier: Tier, seed: u64, templates: &Path) -> Result<Runner> {
    let mut runner = Runner {
        environment: vec![
            (SEED_VARIABLE, seed.to_string().into()),
            ("PROPTEST_RNG_SEED", seed.to_string().into()),
            (TEMPLATES_VARIABLE, templates.into()),
        ],
        arguments: &[],
        // A cluster waits about half of its time.
        workers_count: 2 * std::thread::available_parallelism()?.get(),
        timeout: Duration::from_secs(20 * 60),
        logs: empty_directory(std::path::absolute(steps::target_folder())?.join("test-logs"))?,
    };
    if tier == Tier::Long {
        runner.environment.push((LONG_VARIABLE, "1".into()));
        runner.arguments = &["--include-ignored"];
        runner.workers_count = 1;
        runner.timeout *= 3;
    } else if let Ok(count) = std::env::var("RUST_TEST_THREADS") {
        let count: std::num::NonZeroUsize = count.parse().context("RUST_TEST_THREADS is a number above zero")?;
        runner.workers_count = count.get();
    }
    Ok(runner)
}

fn empty_directory(path: PathBuf) -> Result<PathBuf> {
    if path.exists() {
        std::fs::remove_dir_all(&path).with_context(|| format!("remove {}", path.display()))?;
    }
    std::fs::create_dir_all(&path).with_context(|| format!("create {}", path.display()))?;
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_runs_in_spare_time_fails_as_it_would_otherwise() {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(IN_SPARE_TIME);
        let status = steps::command(script).args(["sh", "-c", "exit 3"]).status().unwrap();
        assert_eq!(status.code(), Some(3));
    }
}

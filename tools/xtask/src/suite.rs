//! `cargo xtask test` and `cargo xtask test-long`, for everything or for one area.
//!
//! Cargo runs one test program after the other, and most of the long ones wait for servers. Here all programs and checks share
//! one queue, and each test of a whole cluster has its own process.

mod areas;
mod history;
mod job;
mod load;
mod options;
mod plan;
mod programs;
mod queue;
mod report;

use std::hash::{BuildHasher, RandomState};
use std::num::NonZeroUsize;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use test_support::{LONG_VARIABLE, MYSQL_VARIABLE, SCALE_VARIABLE, SEED_VARIABLE, TEMPLATES_VARIABLE};

use crate::majors::Versions;
use crate::{dependencies, steps};
use history::History;
use job::Settings;
pub use options::{Options, Scale, Tier};
use queue::Queue;

/// The results of `make test-long`. They are committed, so that a pass continues on any machine.
const LONG_RESULTS: &str = "tests/long-results.tsv";
/// The results of `make test`, in Cargo's folder.
const GATE_RESULTS: &str = "test-results.tsv";

/// Installs and builds what the selected tests need, and runs them.
pub fn run(options: &Options) -> Result<()> {
    let (began, is_long) = (Instant::now(), options.tier != Tier::Gate);
    if is_long {
        dependencies::install_for_long_tests()?;
    }
    if options.is_everything() {
        crate::check::without_compiling()?;
    }
    let versions = Versions::provide(is_long)?;
    let mut plan = plan::make(options, &programs::build(&versions)?, &versions)?;
    ensure!(
        !plan.jobs.is_empty(),
        "no test matches the selection; `make test-long` has {} more",
        plan.long_only_count
    );

    let target = std::path::absolute(steps::target_folder())?;
    let mut history = History::load(LONG_RESULTS.as_ref())?;
    history.sort_longest_first(&mut plan.jobs);
    if is_long {
        if options.is_everything() {
            history.forget_all_but(&plan.jobs);
        }
        plan.jobs = history.resume(plan.jobs, options.tier.scale(), options.restarts)?;
    } else {
        history = History::load(&target.join(GATE_RESULTS))?;
    }

    let seed = match is_long && std::env::var_os(SEED_VARIABLE).is_none() {
        true => RandomState::new().hash_one(0) % 1_000_000,
        false => test_support::seed(),
    };
    // Clusters are created in the temporary directory, and become templates by a rename.
    let templates = std::env::temp_dir().join(format!("borealis-templates-{}", std::process::id()));
    job::empty_directory(&templates)?;
    let queue = Queue {
        settings: settings(options.tier, seed, &templates, target.join("test-logs")),
        concurrency: concurrency(options.tier)?,
        deadline: options.budget.map(|budget| began + budget),
    };
    println!("==> {} jobs, {SEED_VARIABLE}={seed}", plan.jobs.len());
    let started = Instant::now();
    let outcomes = queue.run(&plan.jobs, |outcome| history.record(outcome, options.tier.scale()));
    std::fs::remove_dir_all(&templates).context("remove the cluster templates")?;
    let outcomes = outcomes?;

    println!(
        "==> the jobs took {} s; {} has the time of each",
        started.elapsed().as_secs(),
        history.file().display()
    );
    if let remaining_count @ 1.. = plan.jobs.len() - outcomes.len() {
        println!("the time budget is used, and {remaining_count} jobs remain; the same command continues with them");
    }
    report::conclude(
        &outcomes,
        plan.long_only_count,
        &format!("{SEED_VARIABLE}={seed} {}", options.tier.command()),
        is_long || std::env::var_os("CI").is_none(),
    )
}

fn settings(tier: Tier, seed: u64, templates: &Path, logs: PathBuf) -> Settings {
    let mut environment = vec![
        (SEED_VARIABLE, seed.to_string()),
        ("PROPTEST_RNG_SEED", seed.to_string()),
        // The temporary directory may be in memory, and some tests mount small disks there.
        ("BOREALIS_TEMPORARY", "1".to_owned()),
        (TEMPLATES_VARIABLE, templates.display().to_string()),
    ];
    match dependencies::provide_mysql() {
        Ok(folder) => environment.push((MYSQL_VARIABLE, folder.display().to_string())),
        Err(error) => println!("the tests of MySQL are skipped: {error:#}"),
    }
    if let Tier::Long(scale) = tier {
        environment.extend([
            (LONG_VARIABLE, "1".to_owned()),
            (SCALE_VARIABLE, scale.name().to_owned()),
        ]);
    }
    let timeout_minutes = if tier == Tier::Gate { 30 } else { 60 };
    Settings {
        environment,
        timeout: Duration::from_secs(60 * timeout_minutes),
        logs,
    }
}

fn concurrency(tier: Tier) -> Result<RangeInclusive<usize>> {
    // At full scale, the tests' clients take all the CPU time that they can get.
    if tier == Tier::Long(Scale::Full) {
        return Ok(1..=1);
    }
    if let Ok(count) = std::env::var("RUST_TEST_THREADS") {
        let count: NonZeroUsize = count.parse().context("RUST_TEST_THREADS is a number above zero")?;
        return Ok(count.get()..=count.get());
    }
    let cores_count = std::thread::available_parallelism()?.get();
    Ok(cores_count..=cores_count * 5 / 2)
}

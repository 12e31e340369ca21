//! `make frameworks`: the database tests of Django and SQLAlchemy must have the same outcomes on a cluster as on a stock server.
//!
//! A suite is one framework on one engine. It runs in chunks, each of which is one application of Django's tests or one file of
//! SQLAlchemy's. The result of each chunk is stored, so an interrupted run continues where it has stopped.

mod comparison;
mod expected;
mod framework;
mod packages;
mod results;
mod server;
mod suite;
mod target;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::{Parser, ValueEnum};

use crate::comparison::Comparison;
use crate::framework::Framework;
use crate::packages::Packages;
use crate::suite::Suite;
use crate::target::Engine;

/// Runs the database tests of Django and SQLAlchemy on a stock server and on clusters, and compares the outcomes.
#[derive(Parser)]
struct Arguments {
    /// Run only this framework's tests.
    #[arg(long)]
    framework: Option<Framework>,
    /// Run the tests only on this engine.
    #[arg(long)]
    engine: Option<Engine>,
    /// Discard the clusters' stored results of the selected tests. Those of the stock server are kept.
    #[arg(long)]
    restart: bool,
    /// Start no further chunk after this many minutes. With 0, only the stored results are compared.
    #[arg(long)]
    minutes: Option<u32>,
    /// The directory for the packages, the results and the tests' output.
    #[arg(long, default_value = concat!(env!("CARGO_MANIFEST_DIR"), "/../../target/frameworks"))]
    work: PathBuf,
    /// Run only these applications of Django (`queries`), or these files or folders of SQLAlchemy (`test/engine`).
    #[arg(requires = "framework")]
    labels: Vec<String>,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let limit = arguments.minutes.map(|minutes| Duration::from_secs(60) * minutes);
    let deadline = limit.map(|limit| Instant::now() + limit);
    std::fs::create_dir_all(&arguments.work).with_context(|| format!("create {}", arguments.work.display()))?;
    let work = arguments.work.canonicalize()?;
    let mut comparisons = Vec::new();
    for framework in selected(arguments.framework) {
        let packages = Packages::provide(framework, &work)?;
        for engine in selected(arguments.engine) {
            let suite = Suite::new(&packages, engine, &arguments.labels, &work)?;
            if arguments.restart {
                suite.discard_clusters_results()?;
            }
            suite.run(deadline)?;
            comparisons.extend(Comparison::of(&suite)?);
        }
    }
    comparison::print(&comparisons);
    let problems_count: usize = comparisons.iter().map(Comparison::problems_count).sum();
    ensure!(
        problems_count == 0,
        "problems: {problems_count}; the tracebacks and the tests' output are in {}",
        work.join("results").display()
    );
    Ok(())
}

/// The value of an option, or all that it can have.
fn selected<T: ValueEnum>(value: Option<T>) -> Vec<T> {
    value.map_or_else(|| T::value_variants().to_vec(), |value| vec![value])
}

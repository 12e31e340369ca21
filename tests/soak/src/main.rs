//! The release soak: applications run on three hosts for hours, through faults and maintenance.
//!
//! The cluster is PostgreSQL with encryption, two readers, a backup in MinIO and a stock logical subscriber. It has the product's
//! defaults, except that the retention periods of the volume and of the backup are a twentieth of the run, so that both reach a
//! steady state. The workloads delete as much as they insert, so growth means a leak.
//!
//! A leak cannot show in a process that keeps restarting. One host is therefore spared: it never dies, and its daemons are never
//! killed. The last 40% of the run also spare the writer, and clients must see no error then.
//!
//! Invariant: every process runs in the private namespaces of `harness::hosts`, which no packet can leave.

mod run;

mod ending;
mod faults;
mod maintenance;
mod plan;

mod bucket;
mod site;
mod subscriber;
mod workloads;

mod disks;
mod growth;
mod plot;
mod processes;
mod report;
mod sampler;
mod series;

mod command;
mod database;
mod http;
mod journal;
mod meter;
mod worker;

use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::Parser;

/// Runs applications on three hosts through random faults, migrations, clones and key rotations, and then restores from the
/// bucket alone. It fails if data differs, if a process has crashed, or if anything grows without a reason. It needs root.
#[derive(Parser)]
struct Options {
    /// The program under test
    #[arg(long, default_value = "/usr/bin/borealis")]
    program: PathBuf,
    /// How long the applications run. A short run continues until every kind of event has occurred
    #[arg(long, default_value_t = 120.0)]
    minutes: f64,
    /// The seed of the events [default: a new one]
    #[arg(long)]
    seed: Option<u64>,
    /// The folder for samples.csv, plot.svg, events.log, verdict.md and the logs
    #[arg(long, default_value = "target/soak")]
    out: PathBuf,
}

fn main() -> Result<()> {
    let options = Options::parse();
    let (length, out) = (chaos::length_of(options.minutes)?, std::path::absolute(&options.out)?);
    harness::choose_program(&options.program).context("install the package, or name a program with --program")?;
    std::fs::create_dir_all(&out).with_context(|| format!("create {}", out.display()))?;
    harness::hosts::isolated_program_with_logs("the soak", Some(&out.join("host-logs")), |network| {
        run::run(network, options.seed.unwrap_or_else(chaos::fresh_seed), length, &out)
    })
}

//! `make chaos`: chaos for some minutes.

use anyhow::Result;
use clap::Parser;

/// A bank on a real cluster whose nodes, zones, disks and writers fail and return in random order.
#[derive(Parser)]
struct Arguments {
    /// How long faults go on.
    #[arg(long, default_value_t = 5.0)]
    minutes: f64,
    /// Decides the plan of faults; another one each time if it is not named.
    #[arg(long)]
    seed: Option<u64>,
    /// Three copies of each group have log only, as `borealis up --segments full-and-tail` makes them.
    #[arg(long)]
    tails: bool,
    /// Readers of the cluster: they are looked at and audited, too, and take over from writers.
    #[arg(long, default_value_t = 0)]
    readers: usize,
    /// No clones, restores and backtracks, no backup and no retention window: versions are folded at once, and a disk really fills.
    #[arg(long)]
    no_rewinds: bool,
    /// Keeps the cluster's files also if nothing is wrong.
    #[arg(long)]
    keep: bool,
    /// Only prints the plan.
    #[arg(long)]
    plan: bool,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let options = chaos::Options {
        seed: arguments.seed.unwrap_or_else(chaos::fresh_seed),
        length: chaos::length_of(arguments.minutes)?,
        tails: arguments.tails,
        readers: arguments.readers,
        rewinds: !arguments.no_rewinds,
        keep: arguments.keep,
    };
    if arguments.plan {
        print!("{}", chaos::Plan::new(options.seed, options.length));
        return Ok(());
    }
    let summary = chaos::run(options)?;
    print!("\n{summary}");
    Ok(())
}

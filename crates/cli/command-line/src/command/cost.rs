//! `borealis cost`: prices the metered usage as Aurora Standard and Aurora I/O-Optimized would.

use std::process::ExitCode;

use anyhow::Result;
use clap::Args;
use control_api::insights::{ClusterCost, Cost, GetCost, QueryCost, StorageType};
use control_api::time::{Time, shown};
use units::ByteCount;

use super::insights::abbreviate;
use super::recovery_target;
use crate::output;
use crate::session::Session;

const HELP: &str = "\
Borealis meters instance hours, ACU-seconds, storage, page reads and WAL writes, and prices them from DIR/prices.json. Edit
that file to use the prices of your region. Without --cluster, all clusters are shown.

Examples:
  borealis cost
  borealis cost --cluster shop --since 7d --limit 20";

/// The command's arguments.
#[derive(Args)]
#[command(after_help = HELP)]
pub struct CostArguments {
    /// The start, as a time or an age [default: 30 days before the end].
    #[arg(long, value_name = "TIME", value_parser = recovery_target::time, allow_hyphen_values = true)]
    since: Option<Time>,
    /// The end, as a time or an age [default: now].
    #[arg(long, value_name = "TIME", value_parser = recovery_target::time, allow_hyphen_values = true)]
    until: Option<Time>,
    /// The number of queries for each cluster, up to 100 [default: 10].
    #[arg(long, value_name = "COUNT")]
    limit: Option<usize>,
}

/// Runs the command.
pub fn run(session: &Session, CostArguments { since, until, limit }: CostArguments) -> Result<ExitCode> {
    session.run(
        GetCost {
            start: since,
            end: until,
            limit,
        },
        |report| {
            let (start, end, file) = (shown(report.start.0), shown(report.end.0), report.prices_file.display());
            println!(
                "cost in {} from {start} to {end}, with the prices in {file}",
                report.currency
            );
            report.clusters.iter().for_each(print_cluster);
        },
    )
}

fn print_cluster(cost: &ClusterCost) {
    let (name, usage) = (&cost.cluster, &cost.usage);
    if usage.hours == 0.0 {
        println!("\n{name}: no usage was metered");
        return;
    }
    let cheaper = match cost.cheaper {
        StorageType::Standard => "Standard",
        StorageType::IoOptimized => "I/O-Optimized",
    };
    println!("\n{name}: {cheaper} is cheaper");
    let row = |item: &str, quantity: String, part: fn(&Cost) -> f64| {
        [
            item.to_owned(),
            quantity,
            amount(part(&cost.standard)),
            amount(part(&cost.io_optimized)),
        ]
    };
    let instance_hours = usage.instance_hours.values().fold(0.0, |sum, hours| sum + hours);
    let mut rows = vec![
        row("instances", format!("{instance_hours:.2} hours"), |cost| cost.instances),
        row("storage", ByteCount(usage.storage_bytes).to_string(), |cost| {
            cost.storage
        }),
        row(
            "I/O",
            format!("{} reads, {} writes", usage.read_ios, usage.write_ios),
            |cost| cost.io,
        ),
        row("total", format!("{:.2} hours", usage.hours), |cost| cost.total),
        row("month", "at this rate".to_owned(), |cost| cost.monthly),
    ];
    if 0.0 < usage.acu_seconds {
        let quantity = format!("{:.0} ACU-seconds", usage.acu_seconds);
        rows.insert(1, row("serverless", quantity, |cost| cost.serverless));
    }
    print!(
        "{}",
        output::table(["item", "usage", "Standard", "I/O-Optimized"], rows.into_iter())
    );
    if !cost.queries.is_empty() {
        let heading = ["id", "reads", "writes", "Standard", "I/O-Optimized", "query"];
        print!("\n{}", output::table(heading, cost.queries.iter().map(query_row)));
    }
}

fn query_row(query: &QueryCost) -> [String; 6] {
    [
        query.id.clone(),
        query.read_ios.to_string(),
        query.write_ios.to_string(),
        amount(query.standard),
        amount(query.io_optimized),
        abbreviate(&query.text),
    ]
}

/// Small amounts get more digits, because a short measurement costs fractions of a cent.
fn amount(value: f64) -> String {
    let digits = if value < 1.0 { 4 } else { 2 };
    format!("{value:.digits$}")
}

//! `borealis metrics`: the history of metrics.

use std::process::ExitCode;

use anyhow::Result;
use clap::Args;
use control_api::monitoring::{GetMetrics, Metric, MetricHistory, MetricQuery, Series, Statistic, Subject, Unit};
use control_api::time::{Time, of_micros, shown};
use control_api::word;
use serde::de::DeserializeOwned;
use units::ByteCount;

use super::recovery_target;
use super::values;
use crate::output::table;
use crate::session::Session;

const HELP: &str = "\
Samples are kept for each second of the last hour, and for each minute of the last 15 days.

Examples:
  borealis metrics
  borealis metrics CommitLatency --since 2h --period 5m --statistic maximum
  borealis metrics CPUUtilization --instance reader-1 --json";
/// The default period divides the range into about this many.
const USUAL_PERIODS_COUNT: u32 = 30;

/// Arguments of `borealis metrics`.
#[derive(Args)]
#[command(after_help = help())]
pub struct MetricsArguments {
    /// Show every period of this metric [default: a summary of all metrics]
    metric: Option<Metric>,
    /// Begin at this time or age.
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = recovery_target::time, allow_hyphen_values = true)]
    since: Time,
    /// End at this time or age [default: now]
    #[arg(long, value_name = "TIME", value_parser = recovery_target::time, allow_hyphen_values = true)]
    until: Option<Time>,
    /// The length of a period [default: 1/30 of the range]
    #[arg(long, value_name = "TIME", value_parser = period)]
    period: Option<u32>,
    #[command(flatten)]
    samples: SampleArguments,
}

/// Which samples are combined, and how.
#[derive(Args)]
pub struct SampleArguments {
    /// An instance's name, or writer, readers or all.
    #[arg(long, value_name = "NAME", default_value = "writer")]
    instance: String,
    /// average, minimum, maximum, sum or sample-count.
    #[arg(long, value_name = "NAME", default_value = "average", value_parser = choice::<Statistic>)]
    statistic: Statistic,
}

impl SampleArguments {
    pub fn query(&self, metric: Metric, period_seconds: u32) -> MetricQuery {
        let subject = match self.instance.as_str() {
            "all" => Subject::Cluster,
            "readers" => Subject::Readers,
            // The writer has no replica lag.
            "writer" if metric == Metric::AuroraReplicaLag => Subject::Readers,
            "writer" => Subject::Writer,
            name => Subject::Instance(name.to_owned()),
        };
        MetricQuery {
            metric,
            subject,
            statistic: self.statistic,
            period_seconds,
        }
    }
}

pub fn run(session: &Session, arguments: MetricsArguments) -> Result<ExitCode> {
    let (start, end) = (arguments.since, arguments.until.unwrap_or_else(Time::now));
    let period = arguments.period.unwrap_or_else(|| usual_period(start, end));
    let metrics = Metric::ALL
        .iter()
        .filter(|metric| arguments.metric.is_none_or(|named| named == **metric));
    let queries = metrics.map(|metric| arguments.samples.query(*metric, period)).collect();
    session.run(GetMetrics { start, end, queries }, print)
}

/// A period in seconds.
pub fn period(text: &str) -> Result<u32, String> {
    values::seconds_up_to(text, 24 * 3600).map(|seconds| seconds as u32)
}

/// The value for which JSON has this word.
pub fn choice<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    serde_json::from_value(text.to_lowercase().into()).map_err(|error| error.to_string())
}

fn help() -> String {
    let rows = Metric::ALL
        .iter()
        .map(|metric| [format!("  {}", metric.name()), metric.description().to_owned()]);
    format!("{}\n{HELP}", table(["Metrics:", ""], rows))
}

/// Only periods of whole minutes reach back further than an hour.
fn usual_period(start: Time, end: Time) -> u32 {
    let seconds = u32::try_from(end.0.duration_since(start.0).as_secs()).unwrap_or(u32::MAX) / USUAL_PERIODS_COUNT;
    let is_recent = Time::now().0.duration_since(start.0).as_hours() < 1;
    seconds
        .max(1)
        .next_multiple_of(if is_recent && seconds < 60 { 1 } else { 60 })
}

fn print(history: &MetricHistory) {
    for host in &history.missing_hosts {
        eprintln!("warning: {host} does not answer, so its samples are missing");
    }
    if history.series.iter().all(|series| series.values.is_empty()) {
        println!("there are no samples in this range");
    } else if let [series] = &history.series[..] {
        let row = |(time, value): (&i64, &f64)| {
            [
                shown(of_micros(time.unsigned_abs() * 1_000_000)),
                quantity(*value, series.unit),
            ]
        };
        print!(
            "{}",
            table(
                ["time", series.metric.name()],
                series.times.iter().zip(&series.values).map(row)
            )
        );
    } else {
        print!(
            "{}",
            table(
                ["metric", "latest", "lowest", "highest"],
                history.series.iter().filter_map(summary)
            )
        );
    }
}

fn summary(series: &Series) -> Option<[String; 4]> {
    let values = || series.values.iter().copied();
    let [latest, lowest, highest] = [
        *series.values.last()?,
        values().reduce(f64::min)?,
        values().reduce(f64::max)?,
    ]
    .map(|value| quantity(value, series.unit));
    Some([word(&series.metric), latest, lowest, highest])
}

fn quantity(value: f64, unit: Unit) -> String {
    let (number, bytes) = ((value * 100.0).round() / 100.0, ByteCount(value as u64));
    match unit {
        Unit::Bytes => bytes.to_string(),
        Unit::BytesPerSecond => format!("{bytes}/s"),
        Unit::Count => number.to_string(),
        Unit::CountPerSecond => format!("{number}/s"),
        Unit::Milliseconds => format!("{number} ms"),
        Unit::Percent => format!("{number}%"),
        Unit::Seconds if value < 1.0 => format!("{} ms", (value * 1e5).round() / 100.0),
        Unit::Seconds => format!("{number} s"),
    }
}

//! `borealis reader autoscale`.

use std::process::ExitCode;

use anyhow::Result;
use clap::{ArgGroup, Args};
use control_api::require;
use control_api::scaling::{
    Autoscaling, AutoscalingPolicy, GetAutoscaling, READERS_MAX, SetAutoscaling, TargetTracking,
};
use control_api::time::shown;

use crate::command::values;
use crate::session::Session;

pub(super) const HELP: &str = "\
Readers are added while their average load is above a target, and removed once the others can take it. Sessions of the reader endpoint
and of custom endpoints move between transactions. Only readers that autoscaling has added are removed.

Each call replaces the whole policy. Without a target, the number of readers is only kept within the range.

Examples:
  borealis reader autoscale
  borealis reader autoscale 0-3 --cpu 60
  borealis reader autoscale 1-8 --connections 500 --scale-in-cooldown 15m
  borealis reader autoscale off";

/// The arguments of `borealis reader autoscale`.
#[derive(Args)]
#[command(group(ArgGroup::new("target").multiple(true).requires("range")))]
pub struct AutoscaleArguments {
    /// The least and the greatest number of readers, or off. Without it, the policy and its last activities are shown.
    #[arg(value_name = "MIN-MAX", value_parser = range)]
    range: Option<Range>,
    /// The target for the readers' average CPU utilization.
    #[arg(long, value_name = "PERCENT", group = "target", value_parser = percent)]
    cpu: Option<f64>,
    /// The target for the readers' average number of client connections.
    #[arg(long, value_name = "N", group = "target")]
    connections: Option<u32>,
    /// How long the load must stay low before each reader is removed.
    #[arg(long, value_name = "DURATION", requires = "target", default_value = "5m", value_parser = cooldown)]
    scale_in_cooldown: u64,
    /// The least time between two additions of readers.
    #[arg(long, value_name = "DURATION", requires = "target", default_value = "1m", value_parser = cooldown)]
    scale_out_cooldown: u64,
}

#[derive(Clone, Copy)]
enum Range {
    Off,
    Between(u8, u8),
}

pub(super) fn run(session: &Session, arguments: &AutoscaleArguments) -> Result<ExitCode> {
    let tracking = |target| TargetTracking {
        target,
        scale_in_cooldown_seconds: arguments.scale_in_cooldown,
        scale_out_cooldown_seconds: arguments.scale_out_cooldown,
        is_scale_in_disabled: false,
    };
    let (cpu, connections) = (
        arguments.cpu.map(tracking),
        arguments.connections.map(f64::from).map(tracking),
    );
    let policy = match arguments.range {
        None => return session.run(GetAutoscaling, print_report),
        Some(Range::Off) => {
            require!(
                cpu.or(connections).is_none(),
                InvalidArgument,
                "`autoscale off` takes no target"
            );
            None
        }
        Some(Range::Between(min_readers, max_readers)) => Some(AutoscalingPolicy {
            min_readers,
            max_readers,
            cpu,
            connections,
            ..AutoscalingPolicy::default()
        }),
    };
    session.run(SetAutoscaling { policy }, print_policy)
}

fn range(text: &str) -> Result<Range, String> {
    if text.trim().eq_ignore_ascii_case("off") {
        return Ok(Range::Off);
    }
    let (min, max) = values::bounds(text);
    match (min.trim().parse(), max.trim().parse()) {
        (Ok(min), Ok(max)) => Ok(Range::Between(min, max)),
        _ => Err(format!("a range within 0-{READERS_MAX}, such as 1-3, or off")),
    }
}

fn percent(text: &str) -> Result<f64, &'static str> {
    let number = text.trim().strip_suffix('%').unwrap_or(text).trim().parse().ok();
    number
        .filter(|number: &f64| number.is_finite())
        .ok_or("a percentage such as 60 or 60%")
}

fn cooldown(text: &str) -> Result<u64, &'static str> {
    let seconds = if text.trim() == "0" {
        Some(0)
    } else {
        values::seconds(text)
    };
    seconds.ok_or("0, or a duration such as 90s or 5m")
}

fn print_policy(autoscaling: &Autoscaling) {
    let Some(policy) = autoscaling.policy else {
        return println!("policy:     off");
    };
    println!("policy:     {policy}");
    let describe = |tracking: TargetTracking| {
        let (out_seconds, in_seconds) = (tracking.scale_out_cooldown_seconds, tracking.scale_in_cooldown_seconds);
        match tracking.is_scale_in_disabled {
            true => format!("{out_seconds} s to scale out, and no scale-in"),
            false => format!("{out_seconds} s to scale out, {in_seconds} s to scale in"),
        }
    };
    match (policy.cpu.map(describe), policy.connections.map(describe)) {
        (Some(cpu), Some(other)) if cpu != other => println!("cooldowns:  for CPU {cpu}; for connections {other}"),
        (Some(both), _) | (_, Some(both)) => println!("cooldowns:  {both}"),
        (None, None) => {}
    }
    for (is_suspended, direction) in [
        (policy.is_scale_out_suspended, "out"),
        (policy.is_scale_in_suspended, "in"),
    ] {
        if is_suspended {
            println!("suspended:  scaling {direction}");
        }
    }
}

fn print_report(autoscaling: &Autoscaling) {
    print_policy(autoscaling);
    let Autoscaling { readers, status, .. } = autoscaling;
    match autoscaling.added_readers.join(", ").as_str() {
        "" => println!("readers:    {readers}"),
        added => println!("readers:    {readers}, of which autoscaling has added {added}"),
    }
    let cpu = status.average_cpu_percent.map(|percent| format!("{percent:.0}% CPU"));
    let connections = status
        .average_connections
        .map(|count| format!("{count:.1} connections"));
    let averages = Vec::from_iter(cpu.into_iter().chain(connections)).join(", ");
    if !averages.is_empty() {
        println!("averages:   {averages}");
    }
    if let Some(reader) = &autoscaling.draining_reader {
        println!("draining:   {reader} is removed once its sessions have left");
    }
    if let Some(reason) = &status.waits_because {
        println!("waiting:    {reason}");
    }
    for event in &autoscaling.activities {
        println!("{}  {}", shown(event.time.0), event.message);
    }
}

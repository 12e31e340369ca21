//! `borealis capacity`: shows the capacity of a serverless cluster, or sets its range.

use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::Args;
use control_api::scaling::{
    Acu, Capacity, CapacityRange, GetCapacity, InstanceCapacity, PAUSE_AFTER_SECONDS_DEFAULT, SERVERLESS_CLASS,
    SetCapacity,
};
use control_api::{error, require};

use super::values::{self, Timeout};
use crate::output::table;
use crate::session::Session;

pub const HELP: &str = "\
One ACU is 2 GiB of memory with its share of CPU. Each instance without a fixed class follows its load within the range,
in steps of 0.5 ACU and without a restart. A minimum of 0 stands for 0.5 with a pause, after 5m unless you give a time.

Examples:
  borealis capacity                          show the capacity, and what keeps the cluster from pausing
  borealis capacity 0.5-8 --pause-after 5m
  borealis capacity --pause-after never
  borealis capacity off                      size the instances from their hosts again";

#[derive(Args)]
pub struct CapacityArguments {
    /// The range from 0.5 to 128 ACU, one number for a constant capacity, or `off`.
    #[arg(value_name = "MIN-MAX", value_parser = bounds)]
    range: Option<Bounds>,
    /// Stop the database servers after this idle time, or `never`. Without the option, the setting stays.
    #[arg(long, value_name = "DURATION", value_parser = values::timeout)]
    pause_after: Option<Timeout>,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Bounds {
    Off,
    Between(Acu, Acu),
}

pub fn run(session: &Session, arguments: CapacityArguments) -> Result<ExitCode> {
    let range = match (arguments.range, arguments.pause_after) {
        (None, None) => return session.run(GetCapacity, print),
        (Some(Bounds::Off), pause) => {
            require!(pause.is_none(), InvalidArgument, "only a serverless cluster pauses"; "omit --pause-after");
            None
        }
        (Some(Bounds::Between(min, max)), pause) => Some(range_of(min, max, pause, session.query(GetCapacity)?.range)?),
        (None, pause) => {
            let missing = error!(InvalidState, "only a serverless cluster pauses"; "give a range too, such as 0.5-8");
            let present = session.query(GetCapacity)?.range.context(missing)?;
            Some(range_of(present.min_acu, present.max_acu, pause, None)?)
        }
    };
    session.run(SetCapacity { range }, print)
}

fn range_of(min: Acu, max_acu: Acu, pause: Option<Timeout>, present: Option<CapacityRange>) -> Result<CapacityRange> {
    let implied = (min == Acu::ZERO).then_some(PAUSE_AFTER_SECONDS_DEFAULT);
    let kept = present.and_then(|range| range.pause_after_seconds).or(implied);
    let pause_after_seconds = pause.map_or(kept, |pause| pause.seconds);
    require!(implied.is_none() || pause_after_seconds.is_some(), InvalidArgument,
        "only a paused cluster has 0 ACU"; "give a minimum of 0.5, or a time for --pause-after");
    Ok(CapacityRange {
        min_acu: min.max(Acu::MIN),
        max_acu,
        pause_after_seconds,
    })
}

fn bounds(text: &str) -> Result<Bounds, String> {
    let text = text.trim().to_lowercase();
    let acu = |text: &str| {
        let number = text
            .trim_end_matches("acus")
            .trim_end_matches("acu")
            .trim_end()
            .parse::<f64>();
        Acu::try_from(number.map_err(|_| "a range such as 0.5-8, one number, or off")?).map_err(|error| error.message)
    };
    match values::bounds(&text) {
        _ if text == "off" => Ok(Bounds::Off),
        (min, max) => Ok(Bounds::Between(acu(min)?, acu(max)?)),
    }
}

/// A capacity with its memory.
pub(super) fn size(acu: Acu) -> String {
    format!("{acu:.1} ACU ({} GiB)", acu.bytes() >> 30)
}

/// One line for each reason why only the memory of these instances scales.
pub(super) fn cpu_remarks<'a>(instances: impl Iterator<Item = &'a InstanceCapacity>) -> String {
    let mut names = std::collections::BTreeMap::<&str, Vec<&str>>::new();
    for instance in instances {
        if let Some(reason) = &instance.cpu_unlimited_because {
            names.entry(reason).or_default().push(&instance.name);
        }
    }
    let line = |(reason, names): (&str, Vec<&str>)| format!("only memory scales on {}: {reason}\n", names.join(", "));
    names.into_iter().map(line).collect()
}

fn print(capacity: &Capacity) {
    let Some(range) = capacity.range else {
        return println!("the cluster is not serverless; `borealis capacity MIN-MAX` lets its size follow the load");
    };
    let present = match capacity.instances.first() {
        Some(writer) if !capacity.is_paused => size_of_instance(writer),
        _ => "paused".to_owned(),
    };
    let (clients, backends) = (
        counted(capacity.clients, "client"),
        counted(capacity.backends, "backend"),
    );
    let used = counted(capacity.acu_seconds_today.round() as u64, "ACU-second");
    println!("{present}   {clients} on {backends}   {used} today");
    let pause = range.pause_after_seconds.map_or("never pauses".to_owned(), |seconds| {
        format!(
            "pauses after {:#} without activity",
            jiff::SignedDuration::from_secs(seconds.cast_signed())
        )
    });
    println!(
        "scales between {} and {} ACU, and {pause}",
        range.min_acu, range.max_acu
    );
    for reason in &capacity.kept_awake_by {
        println!("kept awake by: {reason}");
    }
    let row = |one: &InstanceCapacity| {
        let role = if one.is_writer { "writer" } else { "reader" };
        let cpus = one.cpu_limit.map_or("-".to_owned(), |cpus| format!("{cpus:.2}"));
        [
            one.name.clone(),
            role.to_owned(),
            size_of_instance(one),
            cpus,
            control_api::word(&one.reason),
        ]
    };
    let rows = capacity.instances.iter().map(row);
    print!("\n{}", table(["INSTANCE", "ROLE", "CAPACITY", "CPUS", "REASON"], rows));
    print!("{}", cpu_remarks(capacity.instances.iter()));
}

fn size_of_instance(instance: &InstanceCapacity) -> String {
    let fixed = instance.class.clone().filter(|class| class != SERVERLESS_CLASS);
    fixed.or(instance.acu.map(size)).unwrap_or("unknown".to_owned())
}

/// A number with thousands separators, and its noun.
fn counted(count: u64, noun: &str) -> String {
    let mut digits = count.to_string();
    for index in (1..digits.len().saturating_sub(2)).rev().step_by(3) {
        digits.insert(index, ',');
    }
    format!("{digits} {noun}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_read_as_people_type_it() {
        for text in ["0.5-8", ".5-8.0", "0.5 – 8", "0.5..8", "0.5-8 ACU", "0.5acu-8acu"] {
            assert_eq!(
                bounds(text),
                Ok(Bounds::Between(Acu::MIN, Acu::from_steps(16))),
                "{text}"
            );
        }
        for text in ["", "0.3", "1-", "-1", "1-2-3", "nan", "1-inf", "4GB", "0,5-8"] {
            assert!(bounds(text).is_err(), "{text}");
        }
    }

    #[test]
    fn thousands_are_separated() {
        let shown = [1, 812, 41_300, 1_234_567].map(|count| counted(count, "row"));
        assert_eq!(shown, ["1 row", "812 rows", "41,300 rows", "1,234,567 rows"]);
    }
}

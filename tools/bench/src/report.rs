//! The run as a Markdown page: what a reader takes in at one look first, every value after it.

use std::fmt::Write;
use std::time::Duration;

use anyhow::Result;

use crate::latency;
use crate::machine::{self, Machine};
use crate::plan::{Caches, Extent, Plan};
use crate::results::{Account, Better, Measurement, Results};
use crate::rounds::{AFTER_CRASH, BEFORE_CRASH};
use crate::spread::{median, spread};
use crate::system::{LOCAL, OURS, OURS_128, RECEIVERS, STANDBYS};

/// The systems, with what the tables call them.
const SYSTEMS: [(&str, &str); 5] = [
    (OURS, "ours"),
    (OURS_128, "ours, 128 MB"),
    (LOCAL, "(a) stock"),
    (RECEIVERS, "(b) receivers"),
    (STANDBYS, "(c) standbys"),
];
/// Stock PostgreSQL, with and without copies.
const PEERS: [(&str, &str); 3] = [
    (LOCAL, "(a) no copy"),
    (RECEIVERS, "(b) six `pg_receivewal`, any 4"),
    (STANDBYS, "(c) six hot standbys, any 4"),
];
const SENT: &str = "bytes";

fn figure(value: f64) -> String {
    match value {
        value if value < 10.0 => format!("{value:.2}"),
        value if value < 1000.0 => format!("{value:.1}"),
        value => format!("{value:.0}"),
    }
}

/// The median, with the least and the most.
pub fn cell(values: &[f64]) -> String {
    match spread(values) {
        None => "–".to_owned(),
        Some(only) if values.len() == 1 => figure(only.median),
        Some(all) => format!("{} ({} to {})", figure(all.median), figure(all.least), figure(all.most)),
    }
}

fn of<'a>(measurement: &'a Measurement, system: &str) -> &'a [f64] {
    measurement.values.get(system).map_or(&[], Vec::as_slice)
}

/// How many times as fast as the peer one of ours is: the median of the rounds' own ratios.
fn speed(measurement: &Measurement, ours: &str, peer: &str) -> Option<f64> {
    let rounds = of(measurement, ours).iter().zip(of(measurement, peer));
    let ratios: Vec<f64> = rounds
        .map(|(ours, peer)| match measurement.better {
            Better::More => ours / peer,
            Better::Less => peer / ours,
        })
        .collect();
    spread(&ratios).map(|all| all.median)
}

/// Ours with its own defaults, and in brackets with stock's `shared_buffers`.
fn speeds(measurement: Option<&Measurement>, peer: &str) -> String {
    let speed = |ours| measurement.and_then(|measurement| speed(measurement, ours, peer));
    match (speed(OURS), speed(OURS_128)) {
        (Some(ours), Some(same)) => format!("**{ours:.2}** ({same:.2})"),
        (Some(ours), None) => format!("**{ours:.2}**"),
        (None, _) => "–".to_owned(),
    }
}

/// Appends a table of Markdown.
pub fn table(text: &mut String, head: &[String], rows: &[Vec<String>]) -> Result<()> {
    writeln!(text, "| {} |\n|{}", head.join(" | "), "---|".repeat(head.len()))?;
    for row in rows {
        writeln!(text, "| {} |", row.join(" | "))?;
    }
    Ok(())
}

fn size(extent: &Extent) -> String {
    let megabytes = extent.scale * 15;
    if megabytes < 1000 {
        format!("{megabytes} MB")
    } else {
        format!("{:.1} GB", f64::from(megabytes) / 1000.0)
    }
}

/// The whole report. `command` is what was typed to get it.
pub fn write(plan: &Plan, machine: &Machine, results: &Results, took: Duration, command: &str) -> Result<String> {
    let mut text = String::new();
    writeln!(
        text,
        "# Side by side with stock PostgreSQL\n\n\
         `{command}`: {}, commit {}. {}. All data of all systems on one file system ({}), at most {:.1} GB at a time; load \
         average before the start {}, at the end {} (the run's own). The run took {:.0} s.\n\n\
         Both sides have their own default settings. Numbers in tables of ratios say how many times as fast as stock PostgreSQL \
         Borealis is, whose six storage nodes run on the same machine: **1.00** is as fast, more is faster. In brackets: Borealis \
         with `shared_buffers` as stock has them, 128 MB, where the data is larger than that.\n",
        machine.date,
        machine.commit,
        machine.hardware,
        machine.file_system,
        results.disk_bytes_max as f64 / 1e9,
        machine.load_before,
        machine::load()?,
        took.as_secs_f64(),
    )?;
    for remark in &results.remarks {
        writeln!(text, "- {remark}")?;
    }
    for failure in &results.failures {
        writeln!(text, "- Failed: {}", failure.lines().next().unwrap_or_default())?;
    }
    write_alone(&mut text, plan, results)?;
    write_copies(&mut text, plan, results)?;
    write_crash(&mut text, plan, results)?;
    write_processor(&mut text, results)?;
    write_values(&mut text, plan, results)?;
    write_method(&mut text, plan, results)?;
    Ok(text)
}

/// Names of what was measured in these extents, each once.
fn names<'a>(results: &'a Results, extents: &[&Extent]) -> Vec<&'a str> {
    let mut names = Vec::new();
    for row in &results.measurements {
        if extents.iter().any(|extent| extent.title == row.extent) && !names.contains(&row.name.as_str()) {
            names.push(&row.name);
        }
    }
    names
}

fn find<'a>(results: &'a Results, extent: &Extent, name: &str) -> Option<&'a Measurement> {
    let mut rows = results.measurements.iter();
    rows.find(|row| row.extent == extent.title && row.name == name)
}

fn write_alone(text: &mut String, plan: &Plan, results: &Results) -> Result<()> {
    let extents: Vec<&Extent> = plan.extents.iter().collect();
    let rows: Vec<Vec<String>> = names(results, &extents)
        .into_iter()
        .map(|name| {
            let cells = extents.iter().map(|extent| speeds(find(results, extent, name), LOCAL));
            [name.to_owned()].into_iter().chain(cells).collect()
        })
        .filter(|row: &Vec<String>| row[1..].iter().any(|cell| cell != "–"))
        .collect();
    if rows.is_empty() {
        return Ok(());
    }
    let head = extents
        .iter()
        .map(|extent| format!("{}, {}", extent.title, size(extent)));
    writeln!(
        text,
        "\n## Against stock PostgreSQL on the local disk, by where the data is\n"
    )?;
    table(
        text,
        &[String::new()].into_iter().chain(head).collect::<Vec<_>>(),
        &rows,
    )
}

fn write_copies(text: &mut String, plan: &Plan, results: &Results) -> Result<()> {
    let Some(extent) = &plan.copies else {
        return Ok(());
    };
    let measurements: Vec<&Measurement> = results
        .measurements
        .iter()
        .filter(|row| row.extent == extent.title)
        .collect();
    if measurements.is_empty() {
        return Ok(());
    }
    let is_there = |peer: &str| measurements.iter().any(|row| !of(row, peer).is_empty());
    let peers: Vec<(&str, &str)> = PEERS.into_iter().filter(|(peer, _)| is_there(peer)).collect();
    writeln!(text, "\n## Against stock PostgreSQL with copies, {}\n", size(extent))?;
    let rows: Vec<Vec<String>> = measurements
        .iter()
        .filter(|row| row.unit != SENT)
        .map(|row| {
            let cells = peers.iter().map(|(peer, _)| speeds(Some(row), peer));
            [row.name.clone()].into_iter().chain(cells).collect()
        })
        .collect();
    let head = peers.iter().map(|(_, name)| (*name).to_owned());
    table(
        text,
        &[String::new()].into_iter().chain(head).collect::<Vec<_>>(),
        &rows,
    )?;
    if let Some(sent) = measurements.iter().find(|row| row.unit == SENT) {
        writeln!(
            text,
            "\nFor a TPC-B transaction ours sends {:.0} bytes to its storage nodes, framing and all copies included; (b) sends {:.0}, six \
             times the log that it writes.",
            median(of(sent, OURS)),
            median(of(sent, RECEIVERS)),
        )?;
    }
    Ok(())
}

fn write_crash(text: &mut String, plan: &Plan, results: &Results) -> Result<()> {
    let row = |name: &str| results.measurements.iter().find(|row| row.name == name);
    let (Some(before), Some(after)) = (row(BEFORE_CRASH), row(AFTER_CRASH)) else {
        return Ok(());
    };
    writeln!(
        text,
        "\n## Select-only {} seconds after `kill -9` of the writer\n",
        plan.after_crash.as_secs()
    )?;
    let rows: Vec<Vec<String>> = SYSTEMS[..2]
        .iter()
        .map(|(system, name)| {
            let (before, after) = (of(before, system), of(after, system));
            let ratios: Vec<f64> = before.iter().zip(after).map(|(before, after)| after / before).collect();
            vec![
                (*name).to_owned(),
                cell(before),
                cell(after),
                format!("**{:.2}**", median(&ratios)),
            ]
        })
        .collect();
    let head = ["", "before, tps", "after, tps", "after / before"];
    table(text, &head.map(str::to_owned), &rows)
}

fn write_processor(text: &mut String, results: &Results) -> Result<()> {
    if results.accounts.is_empty() {
        return Ok(());
    }
    writeln!(
        text,
        "\n## Processor time\n\nMicroseconds of all processes of a system together, clients excluded; of writes, connecting and background work \
         until the system rests included:\n"
    )?;
    let is_there = |system: &str| results.accounts.values().any(|accounts| accounts.contains_key(system));
    let systems: Vec<(&str, &str)> = SYSTEMS.into_iter().filter(|(system, _)| is_there(system)).collect();
    let cost = |account: &Account, seconds: f64| figure(seconds * 1e6 / account.count);
    let rows = results.accounts.iter().map(|((what, extent), accounts)| {
        let mut row = vec![format!("{what}, data {extent}")];
        row.extend(systems.iter().map(|(system, _)| {
            let account = accounts.get(system);
            account.map_or("–".to_owned(), |account| {
                cost(account, account.seconds.values().sum())
            })
        }));
        let ours = accounts.get(OURS);
        let parts = ours.iter().flat_map(|account| {
            let used = account.seconds.iter().filter(|(_, seconds)| 0.0 < **seconds);
            used.map(|(kind, seconds)| format!("{kind} {}", cost(account, *seconds)))
        });
        row.push(parts.collect::<Vec<_>>().join(", "));
        row
    });
    let mut head = vec!["for".to_owned()];
    head.extend(systems.iter().map(|(_, name)| (*name).to_owned()));
    head.push("ours by process".to_owned());
    table(text, &head, &rows.collect::<Vec<_>>())
}

fn write_values(text: &mut String, plan: &Plan, results: &Results) -> Result<()> {
    writeln!(
        text,
        "\n## Every value\n\nMedian (least to most) of the rounds; a load or a size without brackets was measured once."
    )?;
    for extent in plan.extents.iter().chain(&plan.copies) {
        let measurements: Vec<&Measurement> = results
            .measurements
            .iter()
            .filter(|row| row.extent == extent.title)
            .collect();
        let is_there = |system: &str| measurements.iter().any(|row| row.values.contains_key(system));
        let systems: Vec<(&str, &str)> = SYSTEMS.into_iter().filter(|(system, _)| is_there(system)).collect();
        if systems.is_empty() {
            continue;
        }
        let rows: Vec<Vec<String>> = measurements
            .iter()
            .map(|row| {
                let rounds = row.values.values().map(Vec::len).max().unwrap_or(0);
                let mut cells = vec![format!("{}, {}", row.name, row.unit), rounds.to_string()];
                cells.extend(systems.iter().map(|(system, _)| cell(of(row, system))));
                cells.push(format!("`{}`", row.command));
                cells
            })
            .collect();
        let mut head = vec![String::new(), "rounds".to_owned()];
        head.extend(systems.iter().map(|(_, name)| (*name).to_owned()));
        head.push("command".to_owned());
        writeln!(text, "\n### Data {}, scale {}\n", extent.title, extent.scale)?;
        table(text, &head, &rows)?;
    }
    Ok(())
}

/// What was measured, and how.
fn write_method(text: &mut String, plan: &Plan, results: &Results) -> Result<()> {
    let empties = plan.extents.iter().any(|extent| extent.caches == Caches::Empty);
    writeln!(
        text,
        "\n## How\n\n\
         Ours is Borealis as `borealis up --readers 0` makes it, through its cluster endpoint. (a) is stock PostgreSQL on the local disk; (b) stock \
         with six `pg_receivewal --synchronous` and `ANY 4`; (c) stock with six synchronous hot standbys and `ANY 4`, as many page \
         copies as ours. Every process of every system runs on this machine. The systems are measured in turn, each first in turn, with \
         a wait after each measurement that writes until the system's processes rest. Where the data is in the buffers, `pg_prewarm` \
         brings it there before each measurement; where it is larger, once.{} `pgbench` has as many branches as its scale, so clients \
         beyond that wait for each other. One-row commits are timed one by one by `pgbench --log`: {}.\n",
        if empties {
            " Beyond all memory, `borealis_evict_all()`, a restart of stock PostgreSQL and `posix_fadvise` on all files leave no page in \
             a cache but those of the storage nodes' own memory."
        } else {
            ""
        },
        latency::SCRIPTS
            .map(|(name, statements)| format!("{name}.sql is `{}`", statements.trim().replace('\n', " ")))
            .join(", "),
    )?;
    let took = results.took.iter();
    let took: Vec<String> = took
        .map(|(extent, time)| format!("{extent} {:.0} s", time.as_secs_f64()))
        .collect();
    let waits = results.longest_rest.iter();
    let waits: Vec<String> = waits
        .map(|(system, wait)| format!("{system} {:.1} s", wait.as_secs_f64()))
        .collect();
    writeln!(
        text,
        "Time by data, loads and starts included: {}. Longest wait for a system to rest: {}.\n\n## Settings that are not PostgreSQL's defaults\n\n\
         Apart from addresses and paths. Ours has no data files of its own to flush (`fsync`, `full_page_writes`): a commit is durable \
         when the journals of four of six storage nodes have it.\n",
        took.join(", "),
        waits.join(", "),
    )?;
    for (system, settings) in &results.settings {
        writeln!(text, "- {system}: {settings}")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::{cell, speeds};
    use crate::results::{Better, Measurement};
    use crate::system::{LOCAL, OURS, OURS_128};

    fn measurement(better: Better, values: [(&'static str, &[f64]); 3]) -> Measurement {
        Measurement {
            extent: "anywhere",
            name: "load".to_owned(),
            unit: "s",
            better,
            command: String::new(),
            values: BTreeMap::from(values.map(|(system, values)| (system, values.to_vec()))),
        }
    }

    #[test]
    fn a_ratio_is_the_median_of_the_rounds_own_and_more_is_faster() {
        let tps = [
            (OURS, &[1.0, 4.0, 9.0][..]),
            (OURS_128, &[1.0][..]),
            (LOCAL, &[1.0, 2.0, 3.0][..]),
        ];
        assert_eq!(speeds(Some(&measurement(Better::More, tps)), LOCAL), "**2.00** (1.00)");
        let seconds = [(OURS, &[4.0][..]), (OURS_128, &[][..]), (LOCAL, &[2.0][..])];
        assert_eq!(speeds(Some(&measurement(Better::Less, seconds)), LOCAL), "**0.50**");
        assert_eq!(speeds(Some(&measurement(Better::Less, seconds)), OURS_128), "–");
        assert_eq!(speeds(None, LOCAL), "–");
    }

    #[test]
    fn a_cell_is_the_median_with_its_spread() {
        assert_eq!(cell(&[4.0, 1.0, 2.0, 3.0]), "2.50 (1.00 to 4.00)");
        assert_eq!(cell(&[12345.6]), "12346");
        assert_eq!(cell(&[]), "–");
    }
}

//! What was measured, by extent, figure and system.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;

use crate::cpu::{self, Seconds};
use crate::plan::Extent;
use crate::system::System;

/// Whether more of it is better.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Better {
    /// As of a throughput.
    More,
    /// As of a time or a size.
    Less,
}

/// What a value says.
#[derive(Clone, Copy)]
pub struct Figure<'a> {
    /// Such as `select-only, 8 clients`.
    pub name: &'a str,
    /// Such as `tps`.
    pub unit: &'static str,
    /// Which direction is good.
    pub better: Better,
    /// What was run, as a person would type it.
    pub command: &'a str,
}

/// One row of the report.
pub struct Measurement {
    /// Title of the extent.
    pub extent: &'static str,
    /// What was measured.
    pub name: String,
    /// What its values count.
    pub unit: &'static str,
    /// Which direction is good.
    pub better: Better,
    /// What was run.
    pub command: String,
    /// Values in order of their rounds, by system.
    pub values: BTreeMap<&'static str, Vec<f64>>,
}

/// Processor time of all processes of a system for something that was counted.
#[derive(Default)]
pub struct Account {
    /// By kind of process.
    pub seconds: Seconds,
    /// How many there were.
    pub count: f64,
}

/// Everything that was measured.
#[derive(Default)]
pub struct Results {
    /// In the order of measuring.
    pub measurements: Vec<Measurement>,
    /// By what was counted (`a TPC-B transaction`, …) with its extent, and by system.
    pub accounts: BTreeMap<(String, &'static str), BTreeMap<&'static str, Account>>,
    /// Settings of each system.
    pub settings: BTreeMap<&'static str, String>,
    /// Longest wait for background work after a measurement, by system.
    pub longest_rest: BTreeMap<&'static str, Duration>,
    /// How long each extent took, by its title, loads and kills included.
    pub took: Vec<(&'static str, Duration)>,
    /// The most that all systems together had on disk after a measurement.
    pub disk_bytes_max: u64,
    /// What was not measured as planned, and why.
    pub remarks: Vec<String>,
    /// What went wrong.
    pub failures: Vec<String>,
}

impl Results {
    /// Books one value.
    pub fn push(&mut self, extent: &Extent, figure: Figure<'_>, system: &System, value: f64) {
        let Figure {
            name,
            unit,
            better,
            command,
        } = figure;
        println!(
            "  {:<22} {name:<34} {:<10} {value:>12.2} {unit}",
            extent.title,
            system.name()
        );
        let is_it = |row: &Measurement| row.name == name && row.extent == extent.title;
        let at = self.measurements.iter().position(is_it).unwrap_or_else(|| {
            self.measurements.push(Measurement {
                extent: extent.title,
                name: name.to_owned(),
                unit,
                better,
                command: command.to_owned(),
                values: BTreeMap::new(),
            });
            self.measurements.len() - 1
        });
        let values = &mut self.measurements[at].values;
        values.entry(system.name()).or_default().push(value);
    }

    /// Books what the system's processes have used for `count` of something.
    pub fn charge(&mut self, extent: &Extent, what: &str, system: &System, used: &Seconds, count: f64) {
        let key = (what.to_owned(), extent.title);
        let account = self.accounts.entry(key).or_default().entry(system.name()).or_default();
        account.count += count;
        for (kind, seconds) in used {
            *account.seconds.entry(kind.clone()).or_default() += seconds;
        }
    }

    /// Says once what the reader must know.
    pub fn remark(&mut self, remark: String) {
        if !self.remarks.contains(&remark) {
            println!("  {remark}");
            self.remarks.push(remark);
        }
    }

    /// Notes what went wrong; the run goes on with what is left.
    pub fn fail(&mut self, error: &anyhow::Error) {
        let failure = format!("{error:#}");
        eprintln!("  failed: {failure}");
        self.failures.push(failure);
    }

    /// Lets background work of the system finish, so that it does not fall on its neighbour.
    pub fn rest(&mut self, system: &System) -> Result<()> {
        let waited = cpu::wait_for_rest(system.directory());
        let longest = self.longest_rest.entry(system.name()).or_default();
        *longest = waited.max(*longest);
        system.tidy()
    }
}

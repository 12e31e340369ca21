//! The figures of all rounds, and the report that is saved after each of them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::time::Instant;

use anyhow::{Result, ensure};

use crate::machine::Machine;
use crate::spread::{median, ratios};
use crate::tables::{cell, table};

/// The systems that are compared.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topology {
    Borealis,
    /// A stock server with two standbys or replicas, of which a commit waits for either.
    Replicated,
}

impl Topology {
    /// What the report calls it.
    pub fn name(self) -> &'static str {
        match self {
            Topology::Borealis => "Borealis",
            Topology::Replicated => "stock",
        }
    }
}

/// The columns of the report, in their order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Figure {
    Rate,
    P99,
    LagP50,
    LagP99,
    Checkpoints,
    BusiestIops,
    WriterCpuBusy,
    OtherCpusBusy,
    ProcessMebibytes,
    PagesRead,
    LayerBlocks,
    BackendSleeps,
    DiskReads,
    DiskReadKilobytes,
    Cpu,
    WakeUps,
    DiskWrites,
    DiskKilobytes,
    CpuOf(&'static str),
}

const SPEED: &str = "Throughput and latency";
const LAG: &str = "Replica lag";
const MACHINE: &str = "Use of the machine";
const COSTS: &str = "Costs of a transaction";

impl Figure {
    /// Its table and its column.
    fn place(self) -> (&'static str, &'static str) {
        match self {
            Figure::Rate => (SPEED, "Rate, 1/s"),
            Figure::P99 => (SPEED, "p99, ms"),
            Figure::LagP50 => (LAG, "p50, ms"),
            Figure::LagP99 => (LAG, "p99, ms"),
            Figure::Checkpoints => (MACHINE, "Checkpoints"),
            Figure::BusiestIops => (MACHINE, "Busiest disk, IOPS"),
            Figure::WriterCpuBusy => (MACHINE, "Writer's CPU busy, %"),
            Figure::OtherCpusBusy => (MACHINE, "Other CPUs busy, %"),
            Figure::ProcessMebibytes => (MACHINE, "Processes in the writer's zone, MiB"),
            Figure::PagesRead => (COSTS, "Pages from storage nodes"),
            Figure::LayerBlocks => (COSTS, "Layer blocks for each of them"),
            Figure::BackendSleeps => (COSTS, "Sleeps of the backends"),
            Figure::DiskReads => (COSTS, "Disk reads"),
            Figure::DiskReadKilobytes => (COSTS, "Disk reads, kB"),
            Figure::Cpu => (COSTS, "CPU in total, µs"),
            Figure::WakeUps => (COSTS, "Wake-ups"),
            Figure::DiskWrites => (COSTS, "Disk writes"),
            Figure::DiskKilobytes => (COSTS, "Disk writes, kB"),
            Figure::CpuOf(kind) => ("CPU time of a transaction by kind of process, µs", kind),
        }
    }
}

/// What one round has measured of one system.
#[derive(Default)]
pub struct Figures(BTreeMap<Figure, f64>);

impl Figures {
    pub fn add(&mut self, figure: Figure, value: f64) {
        *self.0.entry(figure).or_default() += value;
    }

    pub fn get(&self, figure: Figure) -> Option<f64> {
        self.0.get(&figure).copied()
    }
}

/// The rounds of a workload that have succeeded, by system and number.
type Rounds = BTreeMap<Topology, BTreeMap<usize, Figures>>;

pub struct Report {
    title: String,
    machine: Machine,
    started: Instant,
    workloads: Vec<(String, Rounds)>,
    fixed_rates: BTreeSet<String>,
    /// The paragraphs below the tables.
    pub method: Vec<String>,
    failures: Vec<String>,
}

impl Report {
    pub fn new(title: String) -> Result<Report> {
        Ok(Report {
            title,
            machine: Machine::observe()?,
            started: Instant::now(),
            workloads: Vec::new(),
            fixed_rates: BTreeSet::new(),
            method: Vec::new(),
            failures: Vec::new(),
        })
    }

    /// Such a workload gets no relative throughput.
    pub fn note_fixed_rate(&mut self, workload: &str) {
        self.fixed_rates.insert(workload.to_owned());
    }

    /// Adds a round or its failure, and saves the report.
    pub fn record(
        &mut self,
        workload: &str,
        topology: Topology,
        round: usize,
        measured: Result<Figures>,
    ) -> Result<()> {
        let what = format!("{workload}, {}", topology.name());
        if let Some(figures) = self.tolerate(&what, measured) {
            let rate = cell(figures.get(Figure::Rate).as_slice());
            eprintln!("{:4} s  {what}: {rate} a second", self.started.elapsed().as_secs());
            let known = self.workloads.iter().position(|(name, _)| name == workload);
            let index = known.unwrap_or(self.workloads.len());
            self.workloads
                .extend(known.is_none().then(|| (workload.to_owned(), Rounds::new())));
            let (_, rounds) = &mut self.workloads[index];
            rounds.entry(topology).or_default().insert(round, figures);
        }
        self.machine
            .save(&self.title, &format!("**This run is incomplete.**\n\n{}", self.body()?))
            .map(drop)
    }

    /// Notes a failure, so that the run can continue.
    pub fn tolerate<T>(&mut self, what: &str, outcome: Result<T>) -> Option<T> {
        if let Err(error) = &outcome {
            eprintln!("{what} failed: {error:#}");
            self.failures.push(format!("{what}: {error:#}"));
        }
        outcome.ok()
    }

    /// Each workload with the ratios of its rounds, unless its rate is fixed.
    pub fn relative_rates(&self) -> Vec<(&str, Vec<f64>)> {
        let workloads = self.workloads.iter();
        workloads
            .map(|(name, rounds)| (name.as_str(), relative_rates(rounds)))
            .filter(|(name, _)| !self.fixed_rates.contains(*name))
            .collect()
    }

    /// Prints and saves the report, and fails if any step has.
    pub fn publish(&self) -> Result<()> {
        self.machine.publish(&self.title, &self.body()?)?;
        ensure!(self.failures.is_empty(), "{} steps failed", self.failures.len());
        Ok(())
    }

    fn body(&self) -> Result<String> {
        let seconds = self.started.elapsed().as_secs();
        let mut text =
            format!("The run took {seconds} s. Figures are medians of the rounds, with their range in parentheses.\n");
        if !self.failures.is_empty() {
            writeln!(text, "\n## Failures\n\n```text\n{}\n```", self.failures.join("\n"))?;
        }
        self.write_ratios(&mut text)?;
        let all = self
            .workloads
            .iter()
            .flat_map(|(_, rounds)| rounds.values().flat_map(BTreeMap::values));
        let columns = Vec::from_iter(BTreeSet::from_iter(all.flat_map(|figures| figures.0.keys().copied())));
        for columns in columns.chunk_by(|left, right| left.place().0 == right.place().0) {
            self.write_table(&mut text, columns)?;
        }
        writeln!(text, "\n## Method\n\n{}", self.method.join("\n\n"))?;
        Ok(text)
    }

    fn write_ratios(&self, text: &mut String) -> Result<()> {
        let mut rows = Vec::new();
        for (workload, values) in self.relative_rates() {
            let ratio = if values.len() < 2 {
                cell(&values)
            } else {
                ratios(&values)?
            };
            rows.push(vec![workload.to_owned(), ratio]);
        }
        writeln!(text, "\n## Relative throughput of Borealis\n")?;
        table(text, &["Workload", "Against stock"].map(str::to_owned), &rows)
    }

    fn write_table(&self, text: &mut String, columns: &[Figure]) -> Result<()> {
        let mut rows = Vec::new();
        for (workload, systems) in &self.workloads {
            for (topology, rounds) in systems {
                let values =
                    |column: &Figure| Vec::from_iter(rounds.values().filter_map(|figures| figures.get(*column)));
                let mut row = vec![workload.clone(), topology.name().to_owned()];
                row.extend(columns.iter().map(|column| match values(column) {
                    all if all.is_empty() || [SPEED, LAG].contains(&column.place().0) || *column == Figure::Cpu => {
                        cell(&all)
                    }
                    all => cell(&[median(&all)]),
                }));
                if columns.iter().any(|column| !values(column).is_empty()) {
                    rows.push(row);
                }
            }
        }
        let head = ["Workload", "System"]
            .into_iter()
            .chain(columns.iter().map(|column| column.place().1));
        writeln!(text, "\n## {}\n", columns[0].place().0)?;
        table(text, &Vec::from_iter(head.map(str::to_owned)), &rows)
    }
}

/// Borealis's rate divided by stock's, for each round that both have completed.
fn relative_rates(rounds: &Rounds) -> Vec<f64> {
    let rate = |topology, round| rounds.get(&topology)?.get(round)?.get(Figure::Rate);
    let numbers = rounds.get(&Topology::Replicated).into_iter().flat_map(BTreeMap::keys);
    numbers
        .filter_map(|round| Some(rate(Topology::Borealis, round)? / rate(Topology::Replicated, round)?))
        .collect()
}

//! What a run measures: the defaults of its subcommand, and the options that change them.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum, value_parser};

use super::Engine;
use super::data::DataSet;
use super::workloads::{Phase, Workload};
use crate::machine;

/// The workloads of a subcommand.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Suite {
    Reads,
    /// Tables 2, 4 and 5 of the Aurora paper (SIGMOD 2017).
    Paper,
    /// Its table 3. Thousands of threads need larger zones.
    Connections,
    /// A few workloads on data that fits into memory. MySQL itself needs larger zones.
    Cached,
}

/// The report and the chart are kept only if no option is given.
#[derive(Args, Clone)]
pub struct Options {
    /// These workloads instead of the subcommand's, separated by commas.
    #[arg(long, value_delimiter = ',')]
    workloads: Vec<Workload>,
    /// The memory of each zone in MiB, including the kernel's caches. The default is 1024, 2048 for MySQL, and 4096 for many connections.
    #[arg(long, value_parser = value_parser!(u64).range(1024..))]
    memory: Option<u64>,
    /// The sizes of the data sets, in percent of that memory.
    #[arg(long, value_delimiter = ',', value_parser = value_parser!(u64).range(1..))]
    data: Vec<u64>,
    /// The round trip between zones in milliseconds.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u64).range(1..=100))]
    round_trip: u64,
    /// The turns of each system.
    #[arg(long, value_parser = value_parser!(u16).range(1..))]
    rounds: Option<u16>,
    /// Measured seconds of each workload in a turn.
    #[arg(long, value_parser = value_parser!(u32).range(1..))]
    seconds: Option<u32>,
    /// The cgroup below which the zones get theirs. The default is this process's own, which works only with version 1.
    #[arg(long)]
    pub(super) cgroup: Option<PathBuf>,
    /// Checks that the benchmark works, with one short round on little data, even on a busy machine.
    #[arg(long, conflicts_with_all = ["data", "rounds", "seconds"])]
    smoke: bool,
}

pub struct Sizes {
    pub suite: Suite,
    /// In the order in which they run.
    pub workloads: Vec<Workload>,
    /// Of each zone, in MiB.
    pub memory: u64,
    /// The smallest comes first.
    pub data_sets: Vec<DataSet>,
    /// In milliseconds.
    pub round_trip: u64,
    pub rounds: u16,
    pub seconds: u32,
    is_smoke: bool,
}

impl Suite {
    pub fn title(self) -> &'static str {
        match self {
            Suite::Reads => "Three zones",
            Suite::Paper => "Data size, replica lag and hot rows",
            Suite::Connections => "Up to 5,000 clients",
            Suite::Cached => "Writes, a hot row and point selects",
        }
    }
}

impl Sizes {
    pub fn new(engine: Engine, suite: Suite, options: &Options) -> Result<Sizes> {
        ensure!(
            options.workloads.iter().all(|workload| workload.runs_on(engine)),
            "a workload needs another engine; see --help"
        );
        let (memory, percents, rounds, seconds): (_, &[u64], _, _) = match suite {
            Suite::Reads => (1024, &[50, 300], 5, 4),
            Suite::Paper => (1024, &[10, 50, 300], 3, 8),
            Suite::Connections => (4096, &[10], 3, 20),
            Suite::Cached => (2048, &[10], 3, 8),
        };
        let (percents, rounds, seconds) = if options.smoke {
            (&[2][..], 1, 1)
        } else {
            (percents, rounds, seconds)
        };
        let mut percents = if options.data.is_empty() {
            percents.to_vec()
        } else {
            options.data.clone()
        };
        percents.sort_unstable();
        percents.dedup();
        let memory = options.memory.unwrap_or(memory);
        let is_chosen = |workload: &Workload| match options.workloads.is_empty() {
            true => workload.belongs_to(suite) && workload.runs_on(engine),
            false => options.workloads.contains(workload),
        };
        Ok(Sizes {
            suite,
            workloads: Workload::value_variants().iter().copied().filter(is_chosen).collect(),
            memory,
            data_sets: Result::from_iter(percents.iter().map(|percent| DataSet::new(memory, *percent)))?,
            round_trip: options.round_trip,
            rounds: options.rounds.unwrap_or(rounds),
            seconds: options.seconds.unwrap_or(seconds),
            is_smoke: options.smoke,
        })
    }

    pub fn has_phase(&self, phase: Phase) -> bool {
        self.workloads.iter().any(|workload| workload.phase() == phase)
    }

    /// Whether the servers have to be set up for thousands of clients.
    pub fn has_many_clients(&self) -> bool {
        (self.workloads.iter()).any(|workload| workload.suite() == Suite::Connections)
    }

    pub fn require_idle_machine(&self) -> Result<()> {
        if self.is_smoke { Ok(()) } else { machine::require_idle() }
    }
}

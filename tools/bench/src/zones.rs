//! `bench zones`: Borealis beside a tuned stock server with two synchronous replicas, in three zones with equal disks, links and memory.
//!
//! The systems take turns. Only one of them runs at a time, and each turn begins with empty caches.

mod borealis;
mod chart;
mod client;
mod cores;
mod counters;
mod data;
pub mod disk_server;
mod figures;
mod limited_disk;
mod method;
mod stock_mariadb;
mod stock_postgresql;
mod system;
mod tpc;
mod workloads;
mod zone;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum, value_parser};
use harness::hosts::{self, Network};

use crate::machine;
use crate::memory::{self, Host as Cgroup};
use crate::spread::alternating;
use data::DataSet;
use figures::{Report, Topology};
use system::{Servers, System};
use workloads::{Phase, Workload};
use zone::Zone;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Engine {
    Postgresql,
    Mariadb,
}

impl Engine {
    /// What the report calls the stock system.
    fn baseline(self) -> &'static str {
        match self {
            Engine::Postgresql => "PostgreSQL with two standbys",
            Engine::Mariadb => "MariaDB with two replicas",
        }
    }
}

/// What is measured. The report and the chart are kept only if no option is given.
#[derive(Args, Clone)]
pub struct Sizes {
    /// Only these workloads, separated by commas.
    #[arg(long, value_delimiter = ',')]
    workloads: Vec<Workload>,
    /// The memory of each zone in MiB, including the kernel's caches.
    #[arg(long, default_value_t = 1024, value_parser = value_parser!(u64).range(1024..))]
    memory: u64,
    /// The sizes of the data sets, in percent of that memory.
    #[arg(long, value_delimiter = ',', default_value = "50,300", value_parser = value_parser!(u64).range(1..))]
    data: Vec<u64>,
    /// The round trip between zones in milliseconds.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u64).range(1..=100))]
    round_trip: u64,
    /// The turns of each system.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u16).range(1..))]
    rounds: u16,
    /// Measured seconds of each workload in a turn.
    #[arg(long, default_value_t = 4, value_parser = value_parser!(u32).range(1..))]
    seconds: u32,
    /// The cgroup below which the zones get theirs. The default is this process's own, which works only with version 1.
    #[arg(long)]
    cgroup: Option<PathBuf>,
    /// Checks that the benchmark works, with one short round on little data, even on a busy machine.
    #[arg(long, conflicts_with_all = ["data", "rounds", "seconds"])]
    smoke: bool,
}

impl Sizes {
    fn workloads(&self, engine: Engine) -> Vec<Workload> {
        let is_chosen = |workload: &Workload| {
            workload.runs_on(engine) && (self.workloads.is_empty() || self.workloads.contains(workload))
        };
        Workload::value_variants().iter().copied().filter(is_chosen).collect()
    }

    fn data_sets(&self) -> Result<Vec<DataSet>> {
        let mut percents = self.data.clone();
        percents.sort_unstable();
        percents.dedup();
        percents
            .iter()
            .map(|percent| DataSet::new(self.memory, *percent))
            .collect()
    }

    fn require_idle_machine(&self) -> Result<()> {
        if self.smoke { Ok(()) } else { machine::require_idle() }
    }
}

/// Measures, and publishes the report.
pub fn run(engine: Engine, sizes: &Sizes) -> Result<()> {
    ensure!(
        sizes.workloads.iter().all(|workload| workload.runs_on(engine)),
        "a workload needs PostgreSQL; see --help"
    );
    let smoke = Sizes {
        data: vec![2],
        rounds: 1,
        seconds: 1,
        ..sizes.clone()
    };
    let sizes = if sizes.smoke { &smoke } else { sizes };
    let cpus_count = std::thread::available_parallelism()?.get();
    ensure!(2 <= cpus_count, "this benchmark needs two CPUs");
    let data_sets = sizes.data_sets()?;
    hosts::isolated_program("bench-zones", |network| {
        sizes.require_idle_machine()?;
        let parent = sizes.cgroup.clone().map_or_else(memory::own, Ok)?;
        let cgroup = |zone| Cgroup::make(&parent, zone, sizes.memory << 20);
        let cgroups = [cgroup("a")?, cgroup("b")?, cgroup("c")?];
        let mut systems = Vec::new();
        let outcome = compare(network, &cgroups, (engine, sizes), &data_sets, &mut systems);
        // Each host has the earlier hosts' disks mounted, and a cgroup can be removed only when it is empty.
        let shut_down = systems.iter().flat_map(System::zones).try_for_each(Zone::shut_down);
        outcome.and(shut_down)
    })
}

fn compare<'a>(
    network: &Network,
    cgroups: &'a [Cgroup; 3],
    (engine, sizes): (Engine, &Sizes),
    data_sets: &[DataSet],
    systems: &mut Vec<System<'a>>,
) -> Result<()> {
    let mut report = Report::new(format!("Three zones, beside {}", engine.baseline()))?;
    let workloads = sizes.workloads(engine);
    let borealis: Box<dyn Servers> = Box::new(borealis::Borealis::new(network, engine, sizes.memory));
    let stock: Box<dyn Servers> = match engine {
        Engine::Postgresql => Box::new(stock_postgresql::Stock::new(network, sizes.memory, data_sets)),
        Engine::Mariadb => Box::new(stock_mariadb::Stock::new(network, sizes.memory)),
    };
    for (topology, servers) in [(Topology::Borealis, borealis), (Topology::Replicated, stock)] {
        let began = Instant::now();
        systems.push(System::new(network, cgroups, (engine, topology), servers)?);
        let system = systems.last_mut().expect("it was just added");
        system.create(Duration::from_millis(sizes.round_trip), |system| {
            data_sets.iter().try_for_each(|data| data.load(system))?;
            if workloads.iter().any(|workload| workload.phase() == Phase::Tpc) {
                tpc::load(system)?;
            }
            prepare_next_turn(system, &workloads, data_sets, 0)
        })?;
        eprintln!("{} has its data after {} s", topology.name(), began.elapsed().as_secs());
    }
    report.method = method::paragraphs(sizes, data_sets, systems)?;
    for round in 0..usize::from(sizes.rounds) {
        for index in alternating(systems.len(), round) {
            sizes.require_idle_machine()?;
            let system = &mut systems[index];
            system.begin_turn()?;
            measure_all(system, &workloads, data_sets, sizes.seconds, round, &mut report)?;
            system.end_turn(|system| prepare_next_turn(system, &workloads, data_sets, round + 1))?;
        }
    }
    machine::keep("svg", &chart::draw(engine.baseline(), &report.relative_rates())?)?;
    report.publish()
}

/// All reads come before the first write, whose deferred work would disturb them.
fn measure_all(
    system: &System,
    workloads: &[Workload],
    data_sets: &[DataSet],
    seconds: u32,
    round: usize,
    report: &mut Report,
) -> Result<()> {
    for phase in workloads.chunk_by(|one, next| one.phase() == next.phase()) {
        let kind = phase[0].phase();
        for data in if kind == Phase::Tpc { &data_sets[..1] } else { data_sets } {
            match kind {
                Phase::Cold => {}
                Phase::Reads | Phase::Writes => data.prewarm(system)?,
                Phase::Tpc => tpc::prewarm(system)?,
            }
            for workload in phase {
                let name = match kind {
                    Phase::Tpc => workload.name().to_owned(),
                    _ => format!("{}, {}", workload.name(), data.name()),
                };
                report.record(&name, system.topology, round, workload.measure(system, data, seconds))?;
            }
        }
    }
    Ok(())
}

fn prepare_next_turn(system: &System, workloads: &[Workload], data_sets: &[DataSet], round: usize) -> Result<()> {
    if workloads.iter().any(|workload| workload.phase() == Phase::Tpc) {
        tpc::finish_turn(system)?;
    }
    let mut vacuumed = data_sets.iter().filter(|_| workloads.contains(&Workload::Vacuum));
    vacuumed.try_for_each(|data| data.leave_work_for_vacuum(system, round))
}

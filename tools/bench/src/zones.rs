//! `bench zones`, `paper` and `connections`: Borealis beside a tuned stock server with two synchronous replicas, in three zones with equal disks, links and memory.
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
mod huge_pages;
mod lag;
mod limited_disk;
mod many_clients;
mod method;
mod sizes;
mod stock_mariadb;
mod stock_mysql;
mod stock_postgresql;
mod system;
mod tpc;
mod workloads;
mod zone;

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use harness::hosts::{self, Network};

use crate::machine;
use crate::memory::{self, Host as Cgroup};
use crate::spread::alternating;
use figures::{Report, Topology};
use huge_pages::HugePages;
use sizes::Sizes;
pub use sizes::{Options, Suite};
use system::{Servers, System};
use workloads::{Phase, Workload};
use zone::Zone;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Engine {
    Postgresql,
    Mariadb,
    Mysql,
}

impl Engine {
    /// What the report calls the stock system.
    fn baseline(self) -> &'static str {
        match self {
            Engine::Postgresql => "PostgreSQL with two standbys",
            Engine::Mariadb => "MariaDB with two replicas",
            Engine::Mysql => "MySQL with two replicas",
        }
    }
}

/// Measures, and publishes the report.
pub fn run(engine: Engine, suite: Suite, options: &Options) -> Result<()> {
    let sizes = &Sizes::new(engine, suite, options)?;
    let cpus_count = std::thread::available_parallelism()?.get();
    ensure!(2 <= cpus_count, "this benchmark needs two CPUs");
    machine::raise_files_limit()?;
    hosts::isolated_program("bench-zones", |network| {
        sizes.require_idle_machine()?;
        let parent = options.cgroup.clone().map_or_else(memory::own, Ok)?;
        let cgroup = |zone| Cgroup::make(&parent, zone, sizes.memory << 20);
        let cgroups = [cgroup("a")?, cgroup("b")?, cgroup("c")?];
        let needs_huge_pages = engine == Engine::Postgresql && sizes.has_many_clients();
        // Each of stock's three servers has a quarter of its zone's memory as shared buffers.
        let _huge_pages = needs_huge_pages.then(|| HugePages::allow(sizes.memory)).transpose()?;
        let mut systems = Vec::new();
        let outcome = compare(network, &cgroups, (engine, sizes), &mut systems);
        // Each host has the earlier hosts' disks mounted, and a cgroup can be removed only when it is empty.
        let shut_down = systems.iter().flat_map(System::zones).try_for_each(Zone::shut_down);
        outcome.and(shut_down)
    })
}

fn compare<'a>(
    network: &Network,
    cgroups: &'a [Cgroup; 3],
    (engine, sizes): (Engine, &Sizes),
    systems: &mut Vec<System<'a>>,
) -> Result<()> {
    let mut report = Report::new(format!("{}, beside {}", sizes.suite.title(), engine.baseline()))?;
    let borealis: Box<dyn Servers> = Box::new(borealis::Borealis::new(network, engine, sizes));
    let stock: Box<dyn Servers> = match engine {
        Engine::Postgresql => Box::new(stock_postgresql::Stock::new(network, sizes)),
        Engine::Mariadb => Box::new(stock_mariadb::Stock::new(network, sizes)),
        Engine::Mysql => Box::new(stock_mysql::Stock::new(network, sizes)?),
    };
    for (topology, servers) in [(Topology::Borealis, borealis), (Topology::Replicated, stock)] {
        let began = Instant::now();
        systems.push(System::new(network, cgroups, (engine, topology), servers)?);
        let system = systems.last_mut().expect("it was just added");
        system.create(Duration::from_millis(sizes.round_trip), |system| {
            sizes.data_sets.iter().try_for_each(|data| data.load(system))?;
            lag::create_table(system)?;
            if sizes.has_phase(Phase::Tpc) {
                tpc::load(system)?;
            }
            prepare_next_turn(system, sizes, 0)
        })?;
        eprintln!("{} has its data after {} s", topology.name(), began.elapsed().as_secs());
    }
    report.method = method::paragraphs(sizes, systems)?;
    for round in 0..usize::from(sizes.rounds) {
        for index in alternating(systems.len(), round) {
            sizes.require_idle_machine()?;
            let system = &mut systems[index];
            system.begin_turn()?;
            measure_all(system, sizes, round, &mut report)?;
            system.end_turn(|system| prepare_next_turn(system, sizes, round + 1))?;
        }
    }
    machine::keep("svg", &chart::draw(engine.baseline(), &report.relative_rates())?)?;
    report.publish()
}

/// All reads come before the first write, whose deferred work would disturb them.
fn measure_all(system: &System, sizes: &Sizes, round: usize, report: &mut Report) -> Result<()> {
    for phase in sizes.workloads.chunk_by(|one, next| one.phase() == next.phase()) {
        let kind = phase[0].phase();
        let data_sets = match kind {
            Phase::Tpc | Phase::FixedRates => &sizes.data_sets[..1],
            Phase::Sustained if round + 1 < usize::from(sizes.rounds) => &[],
            Phase::Sustained => &sizes.data_sets[sizes.data_sets.len() - 1..],
            Phase::Cold | Phase::Reads | Phase::Writes => &sizes.data_sets,
        };
        for data in data_sets {
            match kind {
                Phase::Cold => {}
                Phase::Tpc => tpc::prewarm(system)?,
                _ => data.prewarm(system.engine, &mut system.session(&data.database)?)?,
            }
            if kind == Phase::FixedRates || (kind == Phase::Writes && sizes.suite == Suite::Cached) {
                let [first, second] = system.replicas(&data.database);
                let mut replicas = [first.connect()?, second.connect()?];
                (replicas.iter_mut()).try_for_each(|replica| data.prewarm(system.engine, replica))?;
            }
            for workload in phase {
                let name = match kind {
                    Phase::Tpc | Phase::FixedRates => workload.name().to_owned(),
                    _ => format!("{}, {}", workload.name(), data.name()),
                };
                if kind == Phase::FixedRates {
                    report.note_fixed_rate(&name);
                }
                report.record(
                    &name,
                    system.topology,
                    round,
                    workload.measure(system, data, sizes.seconds),
                )?;
            }
        }
    }
    Ok(())
}

fn prepare_next_turn(system: &System, sizes: &Sizes, round: usize) -> Result<()> {
    if sizes.has_phase(Phase::Tpc) {
        tpc::finish_turn(system)?;
    }
    let mut vacuumed = (sizes.data_sets.iter()).filter(|_| sizes.workloads.contains(&Workload::Vacuum));
    vacuumed.try_for_each(|data| data.leave_work_for_vacuum(system, round))
}

//! `bench fair` and `bench fair-mariadb`: throughput, latency and the costs of a transaction on the machine's own disk.

use std::path::PathBuf;
use std::process::Command;
use std::time::Instant;

use anyhow::{Result, bail, ensure};
use clap::{Args, ValueEnum, value_parser};
use harness::SOON;

use super::client::Program;
use super::deployment::{self, DATABASE, Deployment, Engine, Topology};
use super::figures::{Figure, Figures, Report};
use super::namespaces::isolated;
use super::round::{METHOD, Round};
use super::usage::{Processes, Traffic, charge_seconds};
use crate::cpu;
use crate::spread::alternating;
use crate::system::output_of;
use crate::turn::{NESTED_LOOPS, PGBENCH_RELATIONS, cost_of_read, number, prewarm, random_lookups};

/// A round is repeated once if the other systems used more of a core meanwhile, for example for autovacuum.
const OTHERS_PERCENT_MAX: f64 = 20.0;
/// The setting with which Borealis honors `synchronous_commit = off`, and its value.
const ASYNC_WINDOW: [&str; 2] = ["borealis.async_commit_window", "1s"];

/// What is measured. The report is kept only if no option is given.
#[derive(Args, Clone)]
pub struct Sizes {
    /// Only these workloads, separated by commas.
    #[arg(long, value_delimiter = ',')]
    workloads: Vec<Workload>,
    /// These systems run every workload. By default, stock alone runs only some.
    #[arg(long, value_delimiter = ',')]
    systems: Vec<Topology>,
    /// The `borealis` program to measure, instead of the one of this build.
    #[arg(long)]
    program: Option<PathBuf>,
    /// Rounds of each workload. The default is 5, and 3 for MariaDB.
    #[arg(long)]
    rounds: Option<usize>,
    /// Rounds of the load.
    #[arg(long, default_value_t = 2)]
    load_rounds: usize,
    /// Measured seconds of each round.
    #[arg(long, default_value_t = 4, value_parser = value_parser!(u32).range(1..))]
    seconds: u32,
    /// The scale of `pgbench`, in units of 15 MB.
    #[arg(long, default_value_t = 40)]
    scale: u32,
    /// The rows of sysbench's four tables together, with about 250 bytes each.
    #[arg(long, default_value_t = 400_000)]
    rows: u32,
    /// The warehouses of the workload that is derived from TPC-C.
    #[arg(long, default_value_t = 4)]
    warehouses: u32,
    /// Checks that the benchmark works, with one short round on little data.
    #[arg(long)]
    smoke: bool,
}

/// The workloads, in the order in which they run.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Workload {
    Load,
    Select,
    /// PostgreSQL only.
    Tpcb1,
    /// PostgreSQL only.
    Tpcb32,
    /// MariaDB only.
    WriteOnly1,
    WriteOnly,
    ReadWrite,
    Tpcc,
    /// PostgreSQL only.
    Async,
    /// PostgreSQL only.
    Cold,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Tables {
    Pgbench,
    Sysbench,
    Tpcc,
}

impl Workload {
    /// Its name and its tables, if the engine has it.
    fn on(self, engine: Engine) -> Option<(&'static str, Tables)> {
        use Engine::{Mariadb, Postgresql};
        Some(match (self, engine) {
            (Workload::Load, Postgresql) => ("Load (`pgbench -i`), 1,000 rows", Tables::Pgbench),
            (Workload::Load, Mariadb) => ("Load (`sysbench prepare`), 1,000 rows", Tables::Sysbench),
            (Workload::Select, Postgresql) => ("Select-only, 8 clients", Tables::Pgbench),
            (Workload::Select, Mariadb) => ("`oltp_point_select`, 8 clients", Tables::Sysbench),
            (Workload::Tpcb1, Postgresql) => ("TPC-B, 1 client", Tables::Pgbench),
            (Workload::Tpcb32, Postgresql) => ("TPC-B, 32 clients", Tables::Pgbench),
            (Workload::WriteOnly1, Mariadb) => ("`oltp_write_only`, 1 client", Tables::Sysbench),
            (Workload::WriteOnly, _) => ("`oltp_write_only`, 32 clients", Tables::Sysbench),
            (Workload::ReadWrite, _) => ("`oltp_read_write`, 8 clients", Tables::Sysbench),
            (Workload::Tpcc, _) => ("Derived from TPC-C, 8 clients", Tables::Tpcc),
            (Workload::Async, Postgresql) => ("TPC-B, 1 client, asynchronous commit", Tables::Pgbench),
            (Workload::Cold, Postgresql) => ("Cold random page", Tables::Pgbench),
            _ => return None,
        })
    }

    fn runs_by_default(self, engine: Engine, topology: Topology) -> bool {
        match (self, topology) {
            (Workload::Cold, _) => topology != Topology::Replicated,
            (Workload::Load, _) | (_, Topology::Borealis | Topology::Replicated) => true,
            (Workload::Select | Workload::Tpcb1 | Workload::Tpcb32, Topology::Alone) => engine == Engine::Postgresql,
            (_, Topology::Alone) => false,
        }
    }
}

/// Measures, and publishes the report.
pub fn run(engine: Engine, sizes: &Sizes) -> Result<()> {
    let is_supported = sizes.workloads.iter().all(|workload| workload.on(engine).is_some());
    ensure!(is_supported, "a workload does not run on {}; see --help", engine.name());
    let smoke = Sizes {
        rounds: Some(1),
        load_rounds: 1,
        seconds: 1,
        scale: 1,
        rows: 8_000,
        warehouses: 1,
        ..sizes.clone()
    };
    let sizes = if sizes.smoke { &smoke } else { sizes };
    isolated(sizes.program.as_deref(), || {
        let mut report = Report::new(format!("Borealis beside tuned {}", engine.name()))?;
        let topologies = if sizes.systems.is_empty() {
            Topology::value_variants()
        } else {
            &sizes.systems
        };
        let (systems, settings) = deployment::start(engine, topologies, false)?;
        report.method = vec![settings, sizes.describe(engine), METHOD.to_owned()];
        let mut run = Run {
            sizes,
            systems,
            loaded: Vec::new(),
            report,
        };
        for workload in Workload::value_variants() {
            if let Some((name, tables)) = workload.on(engine)
                && (sizes.workloads.is_empty() || sizes.workloads.contains(workload))
            {
                let outcome = run.workload(*workload, name, tables);
                run.report.tolerate(name, outcome);
            }
        }
        run.report.publish()
    })
}

struct Run<'a> {
    sizes: &'a Sizes,
    systems: Vec<Deployment>,
    /// The tables that exist, each with the index of its system.
    loaded: Vec<(usize, Tables)>,
    report: Report,
}

impl Run<'_> {
    fn workload(&mut self, workload: Workload, name: &str, tables: Tables) -> Result<()> {
        let sizes = self.sizes;
        let takes_part =
            |system: &Deployment| !sizes.systems.is_empty() || workload.runs_by_default(system.engine, system.topology);
        let indexes = Vec::from_iter((0..self.systems.len()).filter(|index| takes_part(&self.systems[*index])));
        for &index in &indexes {
            if workload != Workload::Load && !self.loaded.contains(&(index, tables)) {
                self.load(index, tables)?;
            }
            if workload == Workload::Async {
                allow_asynchronous_commit(&self.systems[index])?;
            }
        }
        let rounds_count = if workload == Workload::Load {
            sizes.load_rounds
        } else {
            sizes.rounds_count(self.systems[0].engine)
        };
        for round in 0..rounds_count {
            for index in alternating(indexes.len(), round).map(|turn| indexes[turn]) {
                let measured = match workload {
                    Workload::Load => self.load(index, tables),
                    Workload::Cold => cold_page(&mut self.systems[index], sizes.scale),
                    _ => self.undisturbed(index, |run| {
                        run.transactions(index, workload, round + 1 == rounds_count)
                    }),
                };
                self.report
                    .record(name, self.systems[index].topology, round, measured)?;
            }
        }
        if workload == Workload::Tpcc {
            for system in indexes.iter().map(|index| &self.systems[*index]) {
                let checked = output_of(sizes.tpcc(system)?.arg("check"));
                self.report
                    .tolerate(&format!("The consistency check of {}", system.topology.name()), checked);
            }
        }
        Ok(())
    }

    /// Measures a system, and once more if the others were busy meanwhile.
    fn undisturbed(&mut self, index: usize, measure: impl Fn(&mut Self) -> Result<Figures>) -> Result<Figures> {
        let others_seconds = |run: &Self| {
            let others = run.systems.iter().enumerate().filter(|(other, _)| *other != index);
            cpu::total(&Vec::from_iter(others.flat_map(|(_, system)| system.directories())))
        };
        let mut is_repeated = false;
        loop {
            let (began, before) = (Instant::now(), others_seconds(self));
            let mut figures = measure(self)?;
            let percent = 100.0 * (others_seconds(self) - before) / began.elapsed().as_secs_f64();
            if percent < OTHERS_PERCENT_MAX || is_repeated {
                figures.add(Figure::OthersCpu, percent);
                return Ok(figures);
            }
            self.systems.iter().try_for_each(Deployment::settle)?;
            is_repeated = true;
        }
    }

    fn transactions(&mut self, index: usize, workload: Workload, counts_system_calls: bool) -> Result<Figures> {
        let system = &mut self.systems[index];
        let (program, clients_count) = self.sizes.client(system, workload)?;
        let mut measured = Round::warm_up(system, program, clients_count, [1, self.sizes.seconds])?.measure(system)?;
        if counts_system_calls {
            self.report
                .tolerate("Counting system calls", measured.count_system_calls(system));
        }
        measured.finish(system, |_| Ok(()))
    }

    /// Creates or replaces tables. The figures are for 1,000 rows, or for a warehouse.
    fn load(&mut self, index: usize, tables: Tables) -> Result<Figures> {
        let (system, sizes) = (&mut self.systems[index], self.sizes);
        match tables {
            Tables::Pgbench => {
                system.postgresql()?.pgbench(DATABASE, &["-i", "-Id"])?;
                // Stock can then recycle its WAL files, as a server in steady use does.
                system.sql_on_stock("CHECKPOINT")?;
            }
            Tables::Sysbench => drop(output_of(system.oltp("oltp_common", sizes.rows)?.arg("cleanup"))?),
            Tables::Tpcc => {}
        }
        system.settle()?;
        let (traffic, before) = (Traffic::read(system)?, Processes::read(system));
        let units = match tables {
            Tables::Pgbench => {
                system
                    .postgresql()?
                    .pgbench(DATABASE, &["-i", "-q", "-s", &sizes.scale.to_string()])?;
                f64::from(sizes.scale) * 100.0
            }
            Tables::Sysbench => system.load_oltp(sizes.rows).map(|()| f64::from(sizes.rows) / 1e3)?,
            Tables::Tpcc => output_of(sizes.tpcc(system)?.arg("prepare")).map(|_| f64::from(sizes.warehouses))?,
        };
        let mut figures = Figures::default();
        figures.add(Figure::Rate, units / before.read_at.elapsed().as_secs_f64());
        self.loaded.push((index, tables));
        system.settle()?;
        Processes::read(system).charge_cpu(&before, units, &mut figures);
        Traffic::read(system)?.charge(&traffic, units, &mut figures);
        if tables == Tables::Pgbench {
            system.sql(&format!(
                "CREATE EXTENSION IF NOT EXISTS pg_prewarm; {}",
                prewarm(PGBENCH_RELATIONS)
            ))?;
            system.settle()?;
        }
        Ok(figures)
    }
}

impl Sizes {
    fn rounds_count(&self, engine: Engine) -> usize {
        self.rounds.unwrap_or(match engine {
            Engine::Postgresql => 5,
            Engine::Mariadb => 3,
        })
    }

    /// The client of a workload, and the number of its sessions.
    fn client(&self, system: &mut Deployment, workload: Workload) -> Result<(Program, u32)> {
        let oltp = |system: &Deployment, script| system.oltp(script, self.rows).map(Program::Sysbench);
        let pgbench = |system: &mut Deployment, script: &str| -> Result<Program> {
            let mut command = system.postgresql()?.client_command(DATABASE, "pgbench");
            command.args(["-b", script]);
            command.envs((workload == Workload::Async).then_some(("PGOPTIONS", "-c synchronous_commit=off")));
            Ok(Program::Pgbench(command))
        };
        Ok(match workload {
            Workload::Select if system.engine == Engine::Mariadb => (oltp(system, "oltp_point_select")?, 8),
            Workload::Select => (pgbench(system, "select-only")?, 8),
            Workload::Tpcb1 | Workload::Async => (pgbench(system, "tpcb-like")?, 1),
            Workload::Tpcb32 => (pgbench(system, "tpcb-like")?, 32),
            Workload::WriteOnly1 => (oltp(system, "oltp_write_only")?, 1),
            Workload::WriteOnly => (oltp(system, "oltp_write_only")?, 32),
            Workload::ReadWrite => (oltp(system, "oltp_read_write")?, 8),
            Workload::Tpcc => (Program::Sysbench(self.tpcc(system)?), 8),
            Workload::Load | Workload::Cold => bail!("this workload has no continuous client"),
        })
    }

    fn tpcc(&self, system: &Deployment) -> Result<Command> {
        let script = std::env::temp_dir().join("tpcc.lua");
        std::fs::write(&script, include_str!("tpcc.lua"))?;
        let mut command = system.sysbench(&script.to_string_lossy())?;
        command.arg(format!("--warehouses={}", self.warehouses));
        Ok(command)
    }

    fn describe(&self, engine: Engine) -> String {
        let rounds = self.rounds_count(engine);
        let Sizes {
            load_rounds,
            seconds,
            scale,
            rows,
            warehouses,
            ..
        } = self;
        let postgresql = match engine {
            Engine::Mariadb => String::new(),
            Engine::Postgresql => format!(
                " `pgbench` has scale {scale}, and its tables are prewarmed. Asynchronous commit is `synchronous_commit=off` on both \
                 sides, with `{}` on Borealis. Cold pages are looked up by one query after the writer's and the kernel's caches were \
                 emptied; the storage nodes keep their own small caches.",
                ASYNC_WINDOW.join("=")
            ),
        };
        format!(
            "Each workload has {rounds} alternating rounds of {seconds} s, and the load has {load_rounds}. System calls are counted in \
             one further second. sysbench chooses uniformly among {rows} rows in four tables. The workload derived from TPC-C has \
             {warehouses} warehouses of a tenth of the standard size and no think time. Its rate counts all five transactions, its \
             consistency conditions are checked afterwards, and it is not comparable to published TPC-C results.{postgresql}\n\n\
             Stock has no checkpoint after the load, so it hardly writes pages or page images, which favors it; `bench disks` measures \
             those. Borealis does not flush its memtables after a round either. The systems that are not being measured keep running. \
             An idle Borealis uses more CPU time than idle stock servers, which favors Borealis by up to the share of a core in the table."
        )
    }
}

fn allow_asynchronous_commit(system: &Deployment) -> Result<()> {
    let ([name, value], Some(cluster)) = (ASYNC_WINDOW, system.cluster()) else {
        return Ok(());
    };
    let current = || system.sql(&format!("SHOW {name}"));
    // This fails on a release without the setting.
    current()?;
    cluster.borealis(&["parameter", "set", &ASYNC_WINDOW.join("=")])?;
    cluster.wait_for(name, SOON, |_| Ok(current()? == value))?;
    system.settle()
}

fn cold_page(system: &mut Deployment, scale: u32) -> Result<Figures> {
    system.postgresql()?.forget(DATABASE)?;
    system.settle()?;
    let (text, used, pages) = cost_of_read(system.postgresql()?, DATABASE, NESTED_LOOPS, &random_lookups(scale))?;
    ensure!(0.0 < pages, "no page was read");
    let mut figures = Figures::default();
    figures.add(Figure::Rate, pages * 1e3 / number(&text, "Time")?);
    charge_seconds(&used, pages, &mut figures);
    system.settle()?;
    Ok(figures)
}

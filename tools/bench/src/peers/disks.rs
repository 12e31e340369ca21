//! `bench disks`: random writes across several checkpoints, with every server's disk limited alike.
//!
//! It is a scale model of 128 GB of tables with `max_wal_size = 20GB` or a redo log of 4 GB. Stock's log shrinks with the tables, so
//! that a page is changed as often between two checkpoints as at full size.

use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Result, ensure};
use clap::{Args, value_parser};

use super::client::Program;
use super::deployment::{self, Deployment, Engine, Topology};
use super::figures::{Figure, Figures, Report};
use super::limited_disk::Limit;
use super::namespaces::isolated;
use super::round::{METHOD, Round};
use crate::machine::CpuTimes;
use crate::spread::alternating;

/// The rows of the modeled tables, and the sizes of stock's logs for them in MiB.
const MODEL_ROWS_COUNT: u64 = 512_000_000;
const MODEL_WAL_MIB: u64 = 20 << 10;
const MODEL_REDO_MIB: u64 = 4 << 10;

const DISKS: &str = "Each stock server, each storage node and each Borealis instance has its own disk: ext4 on a loop device over a \
    FUSE file that enforces the limits. Reads and writes share them, a request counts once for each 256 KiB, and requests are served in \
    order. The disks add no latency below their limits, and need no cache flushes. **Borealis has more disks**: six for storage and one \
    for each instance, against three with two replicas. The emulation costs CPU time for each request, also without a limit, which \
    burdens the system that sends more of them. The limits are lifted after each round, so that its deferred work ends soon.";
const BIASES: &str = "The run is a scale model of 128 GB of tables with `max_wal_size=20GB` or a redo log of 4 GB. Stock's log is scaled \
    down with the tables, so checkpoints are seconds apart, and a page is changed as often between two of them as at full size. InnoDB \
    checkpoints continuously, so its count is how often the checkpoint has advanced by the capacity of the log. The model has these biases:\n\n\
    - For Borealis: stock pays the fixed costs of a checkpoint more often, and has less room to spread its writes. With tables this small, \
    a user would choose a larger log, as `bench fair` does.\n\
    - For Borealis: its memtables and checkpoint interval are not scaled down, and a short run does not reach its largest compactions.\n\
    - For Borealis: InnoDB plans its flushing once a second, which is too seldom for so small a log. Its sessions then wait for \
    flushes and use more CPU time, also without a limit.\n\
    - For stock: its replicas may fall behind in replay, and PostgreSQL exceeds `max_wal_size` when checkpoints take too long.\n\
    - For the slower system: all servers and the client share the CPUs, which caps a system that its disks do not limit.\n\
    - The tables fit into memory on both sides, so transactions read nothing from the disks.";

/// What is measured. The report is kept only if no option is given.
#[derive(Args)]
pub struct Sizes {
    /// The engines, separated by commas.
    #[arg(long, value_delimiter = ',', default_value = "postgresql,mariadb")]
    engines: Vec<Engine>,
    /// The systems.
    #[arg(long, value_delimiter = ',', default_value = "borealis,replicated")]
    systems: Vec<Topology>,
    /// The limits of the disks.
    #[arg(long, value_delimiter = ',', default_value = "none,gp3,p10")]
    limits: Vec<Limit>,
    /// The `borealis` program to measure, instead of the one of this build.
    #[arg(long)]
    program: Option<PathBuf>,
    /// Rounds with each limit.
    #[arg(long, default_value_t = 1)]
    rounds: usize,
    /// Measured seconds of each round. By default, slower disks get more.
    #[arg(long, value_parser = value_parser!(u32).range(1..))]
    seconds: Option<u32>,
    /// The rows of the four tables together, with about 250 bytes each.
    #[arg(long, default_value_t = 2_048_000)]
    rows: u32,
    /// Stock's `max_wal_size` or `innodb_log_file_size` in MiB. By default, it is proportional to the rows.
    #[arg(long)]
    log_mib: Option<u64>,
    /// The clients.
    #[arg(long, default_value_t = 64)]
    clients: u32,
    /// Checks that the benchmark works, with short rounds on little data.
    #[arg(long)]
    smoke: bool,
}

impl Sizes {
    fn rows_count(&self) -> u32 {
        if self.smoke { 40_000 } else { self.rows }
    }

    /// The warm-up and the measured interval.
    fn seconds(&self, limit: Limit) -> [u32; 2] {
        let seconds = self.seconds.unwrap_or(match limit {
            _ if self.smoke => 2,
            Limit::None => 16,
            Limit::Gp3 => 40,
            Limit::P10 => 60,
        });
        [seconds.div_ceil(4), seconds]
    }

    /// The same for the round before stock's log is scaled down.
    fn control_seconds(&self) -> [u32; 2] {
        if self.smoke { [1, 1] } else { [3, 8] }
    }

    /// The statement that scales stock's log down, at most to the engine's minimum.
    fn log_size(&self, engine: Engine) -> String {
        let scaled = |mib: u64| {
            self.log_mib
                .unwrap_or(mib * u64::from(self.rows_count()) / MODEL_ROWS_COUNT)
        };
        match engine {
            Engine::Postgresql => format!("ALTER SYSTEM SET max_wal_size = '{}MB'", scaled(MODEL_WAL_MIB).max(32)),
            Engine::Mariadb => format!(
                "SET GLOBAL innodb_log_file_size = {}",
                scaled(MODEL_REDO_MIB).max(4) << 20
            ),
        }
    }
}

/// Measures, and publishes the report.
pub fn run(sizes: &Sizes) -> Result<()> {
    isolated(sizes.program.as_deref(), || {
        let mut report = Report::new("Random writes on limited disks".to_owned())?;
        let mut text = format!(
            "The workload is sysbench's `oltp_write_only` with {} clients on uniformly random rows. Rounds with each limit: {}.\n",
            sizes.clients, sizes.rounds
        );
        for limit in &sizes.limits {
            let [warm_up, measured] = sizes.seconds(*limit);
            text += &format!(
                "\n- With {}, a round lasts {measured} s after a warm-up of {warm_up} s.",
                limit.name()
            );
            if *limit != Limit::None {
                let [requests, bytes] = limit.verify()?;
                text += &format!(
                    " `dd` reached {requests:.0} IOPS and {:.0} MB/s on such a disk.",
                    bytes / 1e6
                );
            }
        }
        text += &format!(
            "\n- A round with the log not scaled down lasts {} s and comes first. Stock has no checkpoint in it, so it shows what the \
             limit on its log writes alone does. Page splits in the new indexes make this round costlier on both sides.",
            sizes.control_seconds()[1]
        );
        report.method = [text.as_str(), DISKS, BIASES, METHOD].map(str::to_owned).into();
        for engine in &sizes.engines {
            let outcome = compare(*engine, sizes, &mut report);
            report.tolerate(engine.name(), outcome);
        }
        report.publish()
    })
}

fn compare(engine: Engine, sizes: &Sizes, report: &mut Report) -> Result<()> {
    let (mut systems, settings) = deployment::start(engine, &sizes.systems, true)?;
    let (rows_count, log_size) = (sizes.rows_count(), sizes.log_size(engine));
    let capacity = match engine {
        Engine::Postgresql => "",
        Engine::Mariadb => {
            " Their `innodb_io_capacity_max` is the limit on IOPS, and `innodb_io_capacity` is half of it."
        }
    };
    report.method.push(format!(
        "**{}** has {rows_count} rows of about 250 bytes in four tables. {settings} After the load, the stock servers get `{log_size}`.{capacity}",
        engine.name()
    ));
    for system in &mut systems {
        system.load_oltp(rows_count)?;
        lift_limits(system)?;
        system.settle()?;
    }
    if let Some(limit) = sizes.limits.last() {
        let name = format!("{}, {}, log not scaled down", engine.name(), limit.name());
        rounds(&name, &mut systems, sizes.rounds, report, |system| {
            measure(system, *limit, sizes, sizes.control_seconds())
        })?;
    }
    for system in &systems {
        system.sql_on_stock(&log_size)?;
        if engine == Engine::Postgresql {
            system.sql_on_stock("SELECT pg_reload_conf()")?;
        }
        system.settle()?;
    }
    for limit in &sizes.limits {
        systems.reverse();
        let name = format!("{}, {}", engine.name(), limit.name());
        rounds(&name, &mut systems, sizes.rounds, report, |system| {
            measure(system, *limit, sizes, sizes.seconds(*limit))
        })?;
    }
    Ok(())
}

fn rounds(
    name: &str,
    systems: &mut [Deployment],
    count: usize,
    report: &mut Report,
    measure: impl Fn(&mut Deployment) -> Result<Figures>,
) -> Result<()> {
    for round in 0..count {
        for index in alternating(systems.len(), round) {
            let system = &mut systems[index];
            let measured = measure(system);
            let has_failed = measured.is_err();
            report.record(name, system.topology, round, measured)?;
            if has_failed {
                lift_limits(system).and_then(|()| system.settle())?;
            }
        }
    }
    Ok(())
}

/// Limits all disks of a system, and returns the requests and bytes of each so far.
fn limit_all(system: &mut Deployment, limit: Limit) -> Result<Vec<[f64; 2]>> {
    system.disks.iter_mut().map(|disk| disk.limit(limit)).collect()
}

/// It also completes stock PostgreSQL's spread checkpoint, which would continue during another system's round.
fn lift_limits(system: &mut Deployment) -> Result<()> {
    limit_all(system, Limit::None)?;
    match system.engine {
        Engine::Postgresql => system.sql_on_stock("CHECKPOINT"),
        Engine::Mariadb => set_io_capacity(system, Limit::None),
    }
}

/// Tells stock InnoDB how many pages it may write in a second.
fn set_io_capacity(system: &Deployment, limit: Limit) -> Result<()> {
    let most = limit.rates()[0].min(20_000.0);
    let usual = most / 2.0;
    match system.engine {
        Engine::Postgresql => Ok(()),
        Engine::Mariadb => system.sql_on_stock(&format!(
            "SET GLOBAL innodb_io_capacity_max = {most}, GLOBAL innodb_io_capacity = {usual}"
        )),
    }
}

fn checkpoints(system: &Deployment) -> Result<f64> {
    let status = |name| {
        format!("(SELECT variable_value FROM information_schema.global_status WHERE variable_name = 'innodb_{name}')")
    };
    let query = match system.engine {
        Engine::Postgresql => "SELECT checkpoints_timed + checkpoints_req FROM pg_stat_bgwriter".to_owned(),
        Engine::Mariadb => format!(
            "SELECT {} / {}",
            status("lsn_last_checkpoint"),
            status("checkpoint_max_age")
        ),
    };
    Ok(system.sql(&query)?.parse()?)
}

fn measure(system: &mut Deployment, limit: Limit, sizes: &Sizes, seconds: [u32; 2]) -> Result<Figures> {
    let [iops_max, bytes_max] = limit.rates();
    set_io_capacity(system, limit)?;
    limit_all(system, limit)?;
    let program = Program::Sysbench(system.oltp("oltp_write_only", sizes.rows_count())?);
    let round = Round::warm_up(system, program, sizes.clients, seconds)?;
    let (began, cpus, before) = (Instant::now(), CpuTimes::read()?, limit_all(system, limit)?);
    let checkpoints_before = checkpoints(system)?;
    let mut measured = round.measure(system)?;
    let (after, seconds) = (limit_all(system, limit)?, began.elapsed().as_secs_f64());
    measured
        .figures
        .add(Figure::MachineBusy, 100.0 * cpus.shares_since()?.0);
    measured
        .figures
        .add(Figure::Checkpoints, checkpoints(system)? - checkpoints_before);
    let mut figures = measured.finish(system, lift_limits)?;

    let [requests, bytes] = differences(&before, &after);
    let most = |values: &[f64]| values.iter().copied().fold(0.0, f64::max);
    figures.add(Figure::BusiestIops, most(&requests) / seconds);
    figures.add(Figure::BusiestMegabytes, most(&bytes) / 1e6 / seconds);
    figures.add(Figure::WriterIops, requests[0] / seconds);
    figures.add(Figure::AllIops, requests.iter().sum::<f64>() / seconds);
    figures.add(
        Figure::Backlog,
        most(&differences(&after, &limit_all(system, Limit::None)?)[0]),
    );
    if limit != Limit::None {
        let percent = 100.0 * (most(&requests) / iops_max).max(most(&bytes) / bytes_max) / seconds;
        ensure!(percent < 110.0, "a disk has reached {percent:.0}% of its limit");
        figures.add(Figure::BusiestShare, percent);
    }
    Ok(figures)
}

/// The requests of each disk between two readings, and the bytes.
fn differences(before: &[[f64; 2]], after: &[[f64; 2]]) -> [Vec<f64>; 2] {
    [0, 1].map(|unit| {
        before
            .iter()
            .zip(after)
            .map(|(before, after)| after[unit] - before[unit])
            .collect()
    })
}

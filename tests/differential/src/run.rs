//! A history, run on a cluster and on stock PostgreSQL side by side.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{ScopedJoinHandle, scope};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use chaos::random::Random;
use harness::Cluster;
use stock_postgresql::{Scratch, Server};
use tokio::runtime::Runtime;
use tokio_postgres::Config;

use crate::cluster;
use crate::history::{Deed, History, Step};
use crate::session::{Failure, Lane};
use crate::task::Task;

/// As many sessions as a step may have.
const LANES: usize = 4;

/// What is run.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Decides the history, and the cluster's settings.
    pub seed: u64,
    /// How many steps it has.
    pub steps: usize,
    /// No step begins later.
    pub length: Duration,
}

/// What has happened.
#[derive(Clone, Copy, Debug, Default)]
pub struct Summary {
    /// Steps that changed something.
    pub changes: usize,
    /// Questions with the same answers.
    pub questions: usize,
    /// Writers that came to an end.
    pub blows: usize,
}

impl fmt::Display for Summary {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{} changes and {} blows, {} questions with the same answers",
            self.changes, self.blows, self.questions
        )
    }
}

struct Sides {
    runtime: Runtime,
    cluster: Cluster,
    here: Vec<Lane>,
    there: Vec<Lane>,
    /// Chooses what the history says nothing of.
    random: Random,
}

/// Runs a history. The error has all of it, and how to run it again.
pub fn run(options: Options) -> Result<Summary> {
    let seed = options.seed;
    let mut random = Random::of_part(seed, 1);
    let scratch = Scratch::new(&format!("differential-{seed}"));
    let settings: Vec<String> = cluster::SETTINGS
        .iter()
        .map(|line| line.replacen('=', " = ", 1))
        .collect();
    let more = "autovacuum = off\nmax_wal_size = 4GB\n";
    let stock = Server::initdb(scratch.path("stock"), &[], &format!("{}\n{more}", settings.join("\n")));
    stock.start();
    let (early, history) = History::new(seed);
    let begins_anew = random.percent(50);
    let (cluster, settings) = cluster::up(&mut random, if begins_anew { &early } else { &[] })?;
    println!("seed {seed}: {settings}");
    let here: Config = cluster.url().parse().context("the endpoint's URL")?;
    let mut there = Config::new();
    there.host_path(stock.data()).user("postgres");
    let lanes = |config: Config| (0..LANES).map(|number| Lane::new(config.clone(), number)).collect();
    let mut sides = Sides {
        runtime: Runtime::new()?,
        cluster,
        here: lanes(here),
        there: lanes(there),
        random,
    };
    let started = Instant::now();
    let mut summary = Summary::default();
    let mut done = String::new();
    for (number, step) in early.iter().cloned().chain(history).enumerate() {
        if options.steps < number || options.length < started.elapsed() {
            break;
        }
        done += &format!("{step}\n");
        if let Err(error) = sides.step(&step, begins_anew && number < early.len(), &mut summary) {
            sides.cluster.keep();
            bail!(
                "{done}\n{error:#}\n\nseed {seed}, after {summary}; {settings}\nkept: {}\nagain: make differential SEED={seed}",
                sides.cluster.directory().display()
            );
        }
    }
    crash_check::check(sides.cluster.directory()).inspect_err(|_| sides.cluster.keep())?;
    Ok(summary)
}

impl Sides {
    fn step(&mut self, step: &Step, is_done_here: bool, summary: &mut Summary) -> Result<()> {
        let tasks = Task::of(&step.deed);
        if step.database == "postgres" {
            // Nobody may be in a database that is copied or dropped.
            self.here.iter_mut().chain(&mut self.there).for_each(Lane::close);
        }
        let here = match is_done_here {
            true => Vec::new(),
            false => self.on_cluster(step, &tasks)?,
        };
        summary.blows += usize::from(step.blow.is_some());
        let asked = match &step.deed {
            Deed::Evict | Deed::Rest => return Ok(()),
            Deed::Ask(questions) => questions.len(),
            _ => 0,
        };
        let is_calm = AtomicBool::new(true);
        let there = on_all(&self.runtime, &mut self.there, step, &tasks, &is_calm);
        let there = there.context("stock PostgreSQL refuses what this test asks for")?;
        for (here, there) in here.into_iter().zip(there) {
            let (Some(here), Some(there)) = (here, there) else {
                continue;
            };
            ensure!(
                here == there,
                "the cluster answers\n  {}\nand stock PostgreSQL\n  {}",
                here.join("\n  "),
                there.join("\n  ")
            );
        }
        summary.questions += asked;
        summary.changes += usize::from(asked == 0);
        Ok(())
    }

    fn on_cluster(&mut self, step: &Step, tasks: &[Task]) -> Result<Vec<Option<Vec<String>>>> {
        let Some((blow, after)) = step.blow else {
            let is_calm = AtomicBool::new(true);
            return on_all(&self.runtime, &mut self.here, step, tasks, &is_calm).context("on the cluster");
        };
        let is_calm = AtomicBool::new(false);
        let (cluster, random) = (&self.cluster, &mut self.random);
        let answers = scope(|scope| {
            let struck = scope.spawn(|| {
                let struck = cluster::strike(cluster, blow, after, random);
                is_calm.store(true, Ordering::Release);
                struck
            });
            let answers = on_all(&self.runtime, &mut self.here, step, tasks, &is_calm);
            joined(struck)?.with_context(|| format!("{blow:?}"))?;
            answers.context("on the cluster, after the blow")
        });
        self.here.iter_mut().for_each(Lane::close);
        answers
    }
}

fn joined<T>(thread: ScopedJoinHandle<'_, T>) -> Result<T> {
    thread.join().map_err(|_| anyhow!("a thread of the test panicked"))
}

/// All tasks at once, each with a lane of its own.
fn on_all(
    runtime: &Runtime,
    lanes: &mut [Lane],
    step: &Step,
    tasks: &[Task],
    is_calm: &AtomicBool,
) -> Result<Vec<Option<Vec<String>>>> {
    scope(|scope| {
        let clients: Vec<_> = lanes
            .iter_mut()
            .zip(tasks)
            .map(|(lane, task)| scope.spawn(move || runtime.block_on(task.finish(lane, &step.database, is_calm))))
            .collect();
        let ended: Vec<Result<Result<_, Failure>>> = clients.into_iter().map(joined).collect();
        ended.into_iter().map(|answer| Ok(answer??)).collect()
    })
}

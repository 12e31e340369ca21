//! One run: a cluster, the bank's clients and onlookers, the plan's faults, and what has to hold when they are over.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use harness::Cluster;
use jiff::Timestamp;
use tokio::runtime::Runtime;

use crate::audit::audit;
use crate::book::{Book, Pause};
use crate::checks::{Memory, wait_until_whole};
use crate::fault::{Fault, Node, seconds};
use crate::machine::Machine;
use crate::plan::{Plan, Round, WRITES_GO_ON_WITHOUT};
use crate::random::Random;
use crate::rewinds::{self, Compared, Rewinds, Scene};
use crate::strike::{Hand, Repaired, Strike};
use crate::summary::Summary;
use crate::{bank, client, grower, onlooker};

/// Clients that move money.
const CLIENTS_COUNT: usize = 6;
/// Sessions that only look.
const ONLOOKERS_COUNT: usize = 2;
/// Small, so that pages are read from the storage nodes, and room for prepared transactions.
const SETTINGS: [&str; 2] = ["shared_buffers=4MB", "max_prepared_transactions=20"];
/// What the seed may choose for the page cache: as good as none, so that storage nodes make nearly every page, or all data, so that each
/// writer takes the pages of the one before.
const CACHES: [&str; 2] = ["borealis.cache_size=128kB", "borealis.cache_size=512MB"];
/// Small groups, so that the volume grows by some in each minute.
const GROUPS: [&str; 4] = ["--group-size", "16MiB", "--stripe-size", "1MiB"];
/// Without any acknowledgement for so long, whatever the faults: they last seconds.
const SILENCE_MAX: Duration = Duration::from_secs(150);
/// The same while writes have to go on: no more than a zone away, and no fault of the writer, control or proxy just before.
const SILENCE_MAX_IN_PROMISE: Duration = Duration::from_secs(60);
/// A fault may be felt so long after its end, and that is no broken promise.
const AFTERMATH: Duration = Duration::from_secs(10);
/// Acknowledgements that nodes sent just before they were stopped are on their way so long.
const STILL_ON_THEIR_WAY: Duration = Duration::from_secs(2);
/// How long clients may take to come to rest: a look-up waits for an earlier session's end.
const REST_LIMIT: Duration = Duration::from_secs(150);
/// How long `down` may take, by the limits of its parts: the writer 30 s, three kinds of daemons 5 s each, the agent 5 s.
const DOWN_LIMIT: Duration = Duration::from_secs(50);
/// How long the last queries may take to end with their clients.
const RUNTIME_LIMIT: Duration = Duration::from_secs(1);
/// Between two looks at the memory of all daemons.
const MEMORY_PAUSE: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_millis(20);
/// Room on the small disk: the journal's files with the spare ones and the layers of a young volume, and more for each minute.
const SMALL_DISK_BYTES: u64 = 512 << 20;
const SMALL_DISK_BYTES_PER_MINUTE: u64 = 128 << 20;

/// What to run.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Decides the faults, and what each client wants to do.
    pub seed: u64,
    /// How long faults go on.
    pub length: Duration,
    /// Three copies of each group have log only.
    pub tails: bool,
    /// Readers of the cluster.
    pub readers: usize,
    /// Clones, restores and backtracks of earlier moments at each quiet point.
    pub rewinds: bool,
    /// Keeps the cluster's files also if nothing is wrong.
    pub keep: bool,
}

/// Runs it all. An error is a violation, and has been told with the seed and everything that happened.
pub fn run(options: Options) -> Result<Summary> {
    let plan = Plan::new(options.seed, options.length);
    let minutes = options.length.as_secs_f64() / 60.0;
    println!(
        "seed {}, {minutes:.2} minutes; again with: make chaos SEED={} MINUTES={minutes} ARGUMENTS='--readers {}{}{}'",
        options.seed,
        options.seed,
        options.readers,
        if options.tails { " --tails" } else { "" },
        if options.rewinds { "" } else { " --no-rewinds" }
    );
    let machine = Machine::look();
    machine.announce(options.rewinds);
    println!("the plan:\n{plan}");
    let cache = CACHES[(options.seed % CACHES.len() as u64) as usize];
    let mut cluster = Cluster::prepare("chaos", &[&SETTINGS[..], &[cache]].concat())?;
    let kinds = ["--segments", if options.tails { "full-and-tail" } else { "full" }];
    // Without a window, versions are folded while the faults strike.
    let window = if options.rewinds { rewinds::WINDOW } else { "0" };
    let others = ["--retention", window, "--readers", &options.readers.to_string()];
    cluster.start_with(&[&GROUPS[..], &kinds, &others].concat())?;
    let book = Arc::new(Book::new(CLIENTS_COUNT));
    let mut strikes = Vec::new();
    let outcome = course(&mut cluster, &book, &machine, &plan, options, &mut strikes);
    if options.keep {
        cluster.keep();
        println!("kept: {}", cluster.directory().display());
    }
    if let Err(error) = &outcome {
        cluster.keep();
        tell_failure(&cluster, &book, &plan, &strikes, error)?;
    }
    outcome
}

fn tell_failure(cluster: &Cluster, book: &Book, plan: &Plan, strikes: &[Strike], error: &anyhow::Error) -> Result<()> {
    let ledger = cluster.directory().with_file_name("ledger.txt");
    book.write_to(&ledger)?;
    println!("\nFAILED. seed {}\nthe plan was:\n{plan}\nwhat happened:", plan.seed);
    for strike in strikes {
        let ended = strike.ended.map_or("not ended".to_owned(), seconds);
        println!(
            "  {:>3}  {:>9} to {:>9}  {}  {}",
            strike.number,
            seconds(strike.began),
            ended,
            strike.fault,
            strike.how
        );
    }
    println!("first violation: {error:#}");
    println!("kept: {} and {}", cluster.directory().display(), ledger.display());
    Ok(())
}

/// A run under way.
struct Course<'a> {
    cluster: &'a Cluster,
    book: &'a Book,
    hand: Hand<'a>,
    memory: Memory,
    looked: Instant,
    runtime: Runtime,
    whole_after: Duration,
    /// Three copies of each group have log only.
    tails: bool,
    /// Since when too few nodes are up for a write, and how many were acknowledged a moment later.
    lost: Option<(Instant, Option<usize>)>,
    rewinds: Option<Rewinds>,
}

/// What a course leaves to tell.
struct Traces {
    compared: Option<Compared>,
    memory: Memory,
    whole_after: Duration,
    down_took: Duration,
}

/// Everything from the first table to the audit after the last start.
fn course(
    cluster: &mut Cluster,
    book: &Arc<Book>,
    machine: &Machine,
    plan: &Plan,
    options: Options,
    strikes: &mut Vec<Strike>,
) -> Result<Summary> {
    cluster.sql(&bank::schema(CLIENTS_COUNT))?;
    let traces = Course::run(cluster, book, machine, plan, options, strikes)?;
    cluster.start()?;
    again(cluster, book)?;
    Ok(Summary::new(
        plan,
        book,
        strikes,
        traces.compared,
        &traces.memory,
        traces.whole_after,
        traces.down_took,
    ))
}

impl Course<'_> {
    /// Up to `down`.
    fn run(
        cluster: &Cluster,
        book: &Arc<Book>,
        machine: &Machine,
        plan: &Plan,
        options: Options,
        strikes: &mut Vec<Strike>,
    ) -> Result<Traces> {
        let mut course = Course {
            cluster,
            book,
            hand: Hand::new(cluster, book, machine),
            memory: Memory::default(),
            looked: Instant::now(),
            runtime: tokio::runtime::Builder::new_multi_thread()
                .worker_threads(2)
                .enable_all()
                .build()?,
            whole_after: Duration::ZERO,
            tails: options.tails,
            lost: None,
            rewinds: options
                .rewinds
                .then(|| Rewinds::begin(cluster, plan.seed))
                .transpose()?,
        };
        let outcome = course.go(cluster.url().into(), book, plan, machine);
        book.stop();
        *strikes = course.hand.strikes.clone();
        course.runtime.shutdown_timeout(RUNTIME_LIMIT);
        let down = outcome.and_then(|()| end(cluster));
        // A small disk goes with this run, its files stay with the others'.
        let taken = cluster.kill_everything().and_then(|()| course.hand.take_small_disk());
        let traces = Traces {
            compared: course.rewinds.map(|rewinds| rewinds.compared),
            memory: course.memory,
            whole_after: course.whole_after,
            down_took: down?,
        };
        taken.map(|()| traces)
    }

    fn go(&mut self, url: Arc<str>, book: &Arc<Book>, plan: &Plan, machine: &Machine) -> Result<()> {
        let faults = plan.rounds.iter().flat_map(|round| &round.faults);
        let full = faults.filter_map(|planned| match planned.fault {
            Fault::DiskFull(node) => Some(node),
            _ => None,
        });
        if let Some(node) = full.take(1).find(|_| machine.mounts.is_ok() && self.rewinds.is_none()) {
            self.small_disk(node, plan)?;
        }
        for client in 0..CLIENTS_COUNT {
            let random = Random::of_part(plan.seed, 1 + client as u64);
            self.runtime
                .spawn(client::run(url.clone(), book.clone(), client, random));
        }
        for index in 0..ONLOOKERS_COUNT {
            let random = Random::of_part(plan.seed, 1000 + index as u64);
            self.runtime
                .spawn(onlooker::run(url.clone(), book.clone(), random, false));
            if !self.cluster.readers()?.is_empty() {
                let (url, random) = (
                    self.cluster.endpoint("reader")?,
                    Random::of_part(plan.seed, 2000 + index as u64),
                );
                self.runtime
                    .spawn(onlooker::run(url.into(), book.clone(), random, true));
            }
        }
        self.runtime.spawn(grower::run(url.clone(), book.clone()));
        let groups = groups(self.cluster)?;
        for round in &plan.rounds {
            self.book.release();
            let began = Timestamp::now();
            self.round(round)?;
            let times = began..Timestamp::now();
            self.quiet_point(&url)?;
            if let Some(rewinds) = &mut self.rewinds {
                let scene = Scene {
                    cluster: self.cluster,
                    book,
                    hand: &self.hand,
                    runtime: &self.runtime,
                };
                rewinds.after_round(&scene, times)?;
                // Nodes and readers have to follow the backtracks, too.
                self.quiet_point(&url)?;
            }
        }
        let grown = self::groups(self.cluster)?;
        println!(
            "{:>8}  the volume has grown from {groups} groups to {grown}",
            seconds(self.book.now())
        );
        self.check_pauses()
    }

    fn small_disk(&mut self, node: Node, plan: &Plan) -> Result<()> {
        let length: Duration = plan.rounds.iter().map(|round| round.length).sum();
        let bytes = SMALL_DISK_BYTES + SMALL_DISK_BYTES_PER_MINUTE * (length.as_secs() / 60);
        println!("{node} gets a disk of {} MiB", bytes >> 20);
        self.hand.give_small_disk(node, bytes)
    }

    /// Faults begin and end as planned, or as soon after as the hand is free.
    fn round(&mut self, round: &Round) -> Result<()> {
        let began = Instant::now();
        let mut steps = Vec::new();
        for planned in &round.faults {
            steps.push((planned.at, planned, true));
            if planned.fault.lasts() {
                steps.push((planned.at + planned.lasts, planned, false));
            }
        }
        steps.sort_by_key(|(at, planned, _)| (*at, planned.number));
        for (at, planned, begins) in steps {
            self.wait_until(began + at)?;
            if begins {
                self.hand.begin(planned)?;
            } else {
                self.hand.end(planned)?;
            }
        }
        self.wait_until(began + round.length)
    }

    /// Keeps an eye on everything until then.
    fn wait_until(&mut self, moment: Instant) -> Result<()> {
        loop {
            self.look()?;
            if moment <= Instant::now() {
                return Ok(());
            }
            std::thread::sleep(POLL);
        }
    }

    fn look(&mut self) -> Result<()> {
        if let Some(violation) = self.book.first_violation() {
            bail!("{violation}");
        }
        if !self.book.is_held() && SILENCE_MAX < self.book.silence() {
            bail!("nothing was acknowledged for {SILENCE_MAX:?}");
        }
        self.look_without_quorum()?;
        if MEMORY_PAUSE < self.looked.elapsed() {
            self.looked = Instant::now();
            self.memory.look(self.cluster)?;
        }
        Ok(())
    }

    /// Whether what is silent now costs group 0 its write quorum: four of six, or the three full ones where the others are tails.
    fn lacks_quorum(&self) -> bool {
        let silent = self.hand.silent();
        let only_tails = self.tails && silent.iter().all(|node| node.begins_with_a_tail());
        WRITES_GO_ON_WITHOUT < silent.len() && !only_tails
    }

    /// Nothing is acknowledged while three nodes are stopped or paused, but what they had synced just before.
    fn look_without_quorum(&mut self) -> Result<()> {
        if !self.lacks_quorum() {
            self.lost = None;
            return Ok(());
        }
        let now = self.book.acknowledged();
        let (since, before) = self.lost.get_or_insert((Instant::now(), None));
        if since.elapsed() < STILL_ON_THEIR_WAY {
            return Ok(());
        }
        let before = *before.get_or_insert(now);
        ensure!(
            now == before,
            "{} transactions were acknowledged without a write quorum",
            now - before
        );
        Ok(())
    }

    /// All faults are over: the clients come to rest, every node becomes whole, and the books are compared. The clients stay at
    /// rest, so that after the last round nobody is cut off in the middle of a transaction.
    fn quiet_point(&mut self, url: &str) -> Result<()> {
        println!("{:>8}  quiet", seconds(self.book.now()));
        self.hand.join_up()?;
        for (node, how, took) in self.hand.repair()? {
            let what = match how {
                Repaired::InPlace => "everything is sound again",
                Repaired::Anew => "its copies are made anew",
            };
            println!("{:>8}  {node}: {what}, in {}", seconds(self.book.now()), seconds(took));
        }
        self.book.hold();
        let started = Instant::now();
        while !self.book.all_rest() {
            ensure!(
                started.elapsed() < REST_LIMIT,
                "clients have no final answer {REST_LIMIT:?} after the last fault has ended"
            );
            self.look()?;
            std::thread::sleep(POLL);
        }
        let rest_after = started.elapsed();
        let whole_after = wait_until_whole(self.cluster)?;
        self.whole_after = self.whole_after.max(whole_after);
        let accounts = self.book.accounts();
        let there = self.runtime.block_on(audit(url, &accounts)).context("audit")?;
        let transactions: usize = there.iter().map(BTreeSet::len).sum();
        for reader in self.cluster.readers()? {
            self.cluster.caught_up(&reader)?;
            let url = self.cluster.endpoint(&format!("instances/{reader}"))?;
            self.runtime
                .block_on(audit(&url, &accounts))
                .with_context(|| format!("audit of {reader}"))?;
        }
        crash_check::check(self.cluster.directory())?;
        self.memory.look(self.cluster)?;
        println!(
            "{:>8}  at rest after {}, whole after {} more; {transactions} transactions, all as the ledger says",
            seconds(self.book.now()),
            seconds(rest_after),
            seconds(whole_after),
        );
        self.look()
    }

    /// Writes go on while no more than a zone is away and nothing happens to the writer.
    fn check_pauses(&self) -> Result<()> {
        for pause in self.book.pauses() {
            let during = during(pause, &self.hand.strikes, AFTERMATH);
            let is_promised = during.iter().all(|strike| {
                let nodes = strike.fault.nodes().len();
                0 < nodes && nodes <= WRITES_GO_ON_WITHOUT
            }) && away_at_most(&during) <= WRITES_GO_ON_WITHOUT;
            ensure!(
                !is_promised || pause.length() < SILENCE_MAX_IN_PROMISE,
                "nothing was acknowledged for {} from {} on, with no more than a zone away: {}",
                seconds(pause.length()),
                seconds(pause.from),
                names(&during)
            );
        }
        Ok(())
    }
}

/// Protection groups that the volume has.
fn groups(cluster: &Cluster) -> Result<u64> {
    cluster.status_with("groups", |status| {
        status["volume"]["groups"].as_u64().filter(|groups| 0 < *groups)
    })
}

/// Indexes are sound, and everything stops in time. How long that took.
fn end(cluster: &Cluster) -> Result<Duration> {
    cluster
        .client(
            "pg_amcheck",
            &["--all", "--install-missing", "--heapallindexed", "--jobs", "2"],
        )
        .context("pg_amcheck")?;
    let started = Instant::now();
    cluster.borealis(&["down"])?;
    let took = started.elapsed();
    ensure!(took < DOWN_LIMIT, "`down` took {took:?}");
    let left = cluster.processes();
    ensure!(left.is_empty(), "`down` left processes behind: {left:?}");
    crash_check::check(cluster.directory())?;
    Ok(took)
}

/// The next start shows the same.
fn again(cluster: &Cluster, book: &Book) -> Result<()> {
    wait_until_whole(cluster)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime
        .block_on(audit(cluster.url(), &book.accounts()))
        .context("audit after `down` and `up`")?;
    Ok(crash_check::check(cluster.directory())?)
}

/// The strikes that a pause may come from.
pub(crate) fn during(pause: Pause, strikes: &[Strike], aftermath: Duration) -> Vec<&Strike> {
    let felt = |strike: &&Strike| {
        strike.began <= pause.to && strike.ended.is_none_or(|ended| pause.from <= ended + aftermath) && !strike.missed
    };
    strikes.iter().filter(felt).collect()
}

fn away_at_most(strikes: &[&Strike]) -> usize {
    let nodes: BTreeSet<Node> = strikes.iter().flat_map(|strike| strike.fault.nodes()).collect();
    nodes.len()
}

/// Faults, for a sentence.
pub(crate) fn names(strikes: &[&Strike]) -> String {
    let names: Vec<String> = strikes.iter().map(|strike| strike.fault.to_string()).collect();
    if names.is_empty() {
        "no fault".to_owned()
    } else {
        names.join("; ")
    }
}

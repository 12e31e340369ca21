//! Runs one framework's tests on one engine. The servers work at the same time, and the clusters take each chunk after the stock server.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use stock_postgresql::Scratch;

use crate::packages::Packages;
use crate::results::{self, Chunk, Outcome, Results, Test};
use crate::server::Server;
use crate::target::{Engine, Side};

/// A chunk that takes longer is assumed to hang.
const CHUNK_DURATION_MAX: Duration = Duration::from_secs(3600);

/// The selected tests of one framework on one engine.
pub struct Suite<'a> {
    pub packages: &'a Packages,
    pub engine: Engine,
    /// The releases of the framework and of the engine.
    pub title: String,
    pub chunks: Vec<String>,
    /// Whether no label restricts the chunks.
    pub is_whole: bool,
    pub results: Results,
    /// The checksum of the `borealis` program.
    pub build: String,
}

impl<'a> Suite<'a> {
    /// Each pair of releases has its own results below `work`.
    pub fn new(packages: &'a Packages, engine: Engine, labels: &[String], work: &Path) -> Result<Suite<'a>> {
        let release = packages.framework.release();
        let title = format!("{} {} on {}", release.name, release.version, engine.release()?);
        let folder = work.join("results").join(title.to_lowercase().replace(' ', "-"));
        let program = File::open(harness::program()).context("open the `borealis` beside this program")?;
        let checksum = Command::new("cksum").stdin(program).output().context("run cksum")?;
        ensure!(
            checksum.status.success(),
            "cksum: {}",
            stock_postgresql::text(&checksum)
        );
        Ok(Suite {
            packages,
            engine,
            title,
            chunks: packages.framework.chunks(&packages.tree, labels)?,
            is_whole: labels.is_empty(),
            results: Results { folder },
            build: String::from_utf8(checksum.stdout)?.trim().to_owned(),
        })
    }

    /// Makes the selected chunks run again on the clusters.
    pub fn discard_clusters_results(&self) -> Result<()> {
        for &side in self.engine.clusters() {
            self.chunks
                .iter()
                .try_for_each(|chunk| self.results.discard(side, chunk))?;
        }
        Ok(())
    }

    /// Runs the chunks that have no result yet, and starts none after the deadline.
    pub fn run(&self, deadline: Option<Instant>) -> Result<()> {
        println!("{}:", self.title);
        let failed_count = std::thread::scope(|scope| {
            let (mut threads, mut senders) = (Vec::new(), Vec::new());
            for &side in self.engine.clusters() {
                let (sender, chunks) = channel();
                senders.push(sender);
                threads.push(scope.spawn(move || self.run_side(side, chunks, deadline, |_| ())));
            }
            // A cluster that has stopped with an error gets no further chunks.
            let pass_on = move |chunk| senders.retain(|sender| sender.send(chunk).is_ok());
            threads.push(scope.spawn(move || self.run_side(Side::Stock, &self.chunks, deadline, pass_on)));
            let ends = threads.into_iter().map(|thread| thread.join());
            ends.filter(|end| !matches!(end, Ok(Ok(())))).count()
        });
        ensure!(failed_count == 0, "{} has stopped with the errors above", self.title);
        Ok(())
    }

    /// Calls `pass_on` with each chunk that has a result. The server starts only if a chunk needs it.
    fn run_side<'c>(
        &self,
        side: Side,
        chunks: impl IntoIterator<Item = &'c String>,
        deadline: Option<Instant>,
        mut pass_on: impl FnMut(&'c String),
    ) -> Result<()> {
        let mut running = None;
        for chunk in chunks {
            if deadline.is_some_and(|deadline| deadline <= Instant::now()) {
                break;
            }
            // The other servers may continue for long, and a server with a crash in its log panics when it is dropped.
            self.run_if_missing(&mut running, side, chunk).inspect_err(|error| {
                eprintln!("{}: {chunk}: {error:#}", side.name());
                running.iter().for_each(Server::keep);
            })?;
            pass_on(chunk);
        }
        Ok(())
    }

    fn run_if_missing(&self, running: &mut Option<Server>, side: Side, chunk: &str) -> Result<()> {
        if self.results.load(side, chunk)?.is_some() || self.has_no_tests(chunk)? {
            return Ok(());
        }
        let server = match running {
            Some(server) => server,
            None => running.insert(self.start(side)?),
        };
        self.run_chunk(server, side, chunk)
    }

    /// Whether the stock server's result shows that a chunk has no database tests.
    fn has_no_tests(&self, chunk: &str) -> Result<bool> {
        let stock = self.results.load(Side::Stock, chunk)?;
        Ok(stock.is_some_and(|stock| stock.tests.is_empty()))
    }

    fn start(&self, side: Side) -> Result<Server> {
        fs::create_dir_all(self.results.folder.join(side.name()))?;
        let server = Server::start(self.engine, side)?;
        for database in self.packages.framework.databases() {
            server.create_database(database)?;
        }
        Ok(server)
    }

    /// A cluster's errors are stored, so that the run still fails after it has been continued. A stock result must have none.
    fn run_chunk(&self, server: &Server, side: Side, chunk: &str) -> Result<()> {
        let (started, earlier_moves_count) = (Instant::now(), server.moves_count()?);
        let mut result = Chunk {
            build: self.build.clone(),
            ..Chunk::default()
        };
        match self.run_tests(server, side, chunk) {
            Ok(tests) => result.tests = tests,
            Err(error) => result.errors.push(format!("{error:#}")),
        }
        match server.check() {
            Ok(()) => result.moves_count = server.moves_count()? - earlier_moves_count,
            Err(error) => result.errors.push(format!("{error:#}")),
        }
        if side != Side::Stock || result.errors.is_empty() {
            self.results.store(side, chunk, &result)?;
        }
        ensure!(result.errors.is_empty(), "{}", result.errors.join("\n"));
        let failed = result.tests.values().filter(|test| test.outcome == Outcome::Failed);
        println!(
            "  {:<8}{chunk}: {} tests, {} failed, {} s",
            side.name(),
            result.tests.len(),
            failed.count(),
            started.elapsed().as_secs()
        );
        Ok(())
    }

    fn run_tests(&self, server: &Server, side: Side, chunk: &str) -> Result<BTreeMap<String, Test>> {
        let framework = self.packages.framework;
        for (database, statements) in framework.preparation(self.engine) {
            server.sql(database, statements)?;
        }
        let [log, outcomes] = ["log", "outcomes"].map(|extension| self.results.path(side, chunk, extension));
        results::remove_if_present(&outcomes)?;
        let output = File::create(&log).with_context(|| format!("create {}", log.display()))?;
        // Some tests create files in the current directory, and the other servers may be running the same tests.
        let scratch = Scratch::new(&format!("frameworks-files-{}", side.name()));
        let mut python = self.packages.python()?;
        python
            .args(framework.arguments(self.engine, &server.authority(), &self.packages.tree, chunk))
            .current_dir(scratch.folder())
            .env("FRAMEWORKS_URL", server.url())
            .env("FRAMEWORKS_OUTCOMES", &outcomes)
            .stdin(Stdio::null())
            .stderr(output.try_clone()?)
            .stdout(output);
        let status = harness::end_of(&mut python.spawn().context("start Python")?, chunk, CHUNK_DURATION_MAX)?;
        ensure!(
            outcomes.exists() && status.code().is_some(),
            "the tests did not run to their end ({status}); see {}",
            log.display()
        );
        let tests = results::read(&outcomes)?;
        fs::remove_file(outcomes)?;
        Ok(tests)
    }
}

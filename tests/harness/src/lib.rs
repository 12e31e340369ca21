//! Whole-system tests: real processes, real PostgreSQL, real kill -9.
//!
//! A [`Cluster`] is what a user gets from `borealis up`, in a directory of its own on a free port; it goes down with its
//! last process when it is dropped, and then fails the test if its logs show an undeclared crash or restart.
//! A [`Ledger`] is a client that writes down what was acknowledged to it.

pub mod audit;
pub mod bucket;
mod clients;
mod encrypted;
pub mod exposition;
pub mod ext4;
mod footprint;
mod held_wal;
pub mod hosts;
mod ledger;
mod load;
mod logs;
pub mod marker;
mod model_server;
pub mod models;
mod ports;
mod processes;
mod programs;
pub mod regions;
mod session;
mod small_disk;
pub mod small_table;
mod status;
mod template;
pub mod tpch;
pub mod wire;
mod wraparound;

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, RandomState};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use serde_json::Value;

pub use crash_check::{INSTANCES, expect_crash, expect_restart};
pub use footprint::{Footprint, private_bytes, resident, resident_with_children};
pub use held_wal::HeldWal;
pub use ledger::{Ledger, Troubles};
pub use load::Load;
pub use model_server::{ModelFault, ModelRequest, ModelServer};
pub use ports::Ports;
pub use processes::kill_everything;
pub use programs::{Lines, end_of, expect_end_of, run_tool, run_tool_within, signal};
pub use session::Session;
pub use small_disk::SmallDisk;
pub use status::storage_node;
pub use stock_postgresql::{Major, bin as postgresql_bin, major as postgresql_major};
pub use wraparound::{programs_before_transaction_wraparound, programs_with_early_tables};

/// How long a test waits for what happens at once on an idle machine. It costs nothing where things go well, and a busy
/// machine with a slow disk is no failure of the product: what must be fast is held to a time of its own.
pub const SOON: Duration = Duration::from_secs(180);
/// Between two looks at a condition.
const PAUSE: Duration = Duration::from_millis(20);
/// The same in a long wait.
const PAUSE_MAX: Duration = Duration::from_millis(250);
/// How often `up` is tried if somebody else took its port in between.
const UP_ATTEMPTS_MAX: u32 = 5;

/// As many storage nodes as leave no write quorum without them.
const WRITE_QUORUM_LOST_WITH: [&str; 3] = ["storage-1", "storage-2", "storage-3"];

/// A setting for tests whose sequential scans have to read every page through the buffers and the page cache.
pub const STOCK_SCANS: &str = "aurora_parallel_query=off";

/// A statement that commits a little more than so much WAL. It takes its full size in journals and on links, which compress.
pub fn incompressible_wal(bytes_count: usize) -> String {
    let noise = format!("string_agg(sha512(int4send(n)), '') FROM generate_series(1, {bytes_count} / 64) n");
    format!("SELECT pg_logical_emit_message(true, 'filling', (SELECT {noise}))")
}

/// A query for so many rows, each with one `bytea` of 1 KiB that cannot be compressed.
pub fn incompressible_rows(rows_count: u64) -> String {
    format!(
        "SELECT string_agg(sha512(int4send(n)), '') FROM generate_series(0, 16 * {rows_count} - 1) n GROUP BY n / 16"
    )
}

/// A running cluster in a directory of its own.
pub struct Cluster {
    directory: PathBuf,
    ports: Ports,
    environment: Vec<(String, String)>,
    url: String,
    /// Its files stay.
    kept: AtomicBool,
    /// `up` gets `--readers 0` unless the test names a number.
    has_no_reader: bool,
}

static CHOSEN_PROGRAM: OnceLock<PathBuf> = OnceLock::new();

/// Makes this process test another `borealis` program, such as the installed one.
pub fn choose_program(path: &Path) -> Result<()> {
    let path = std::fs::canonicalize(path).with_context(|| format!("find {}", path.display()))?;
    match CHOSEN_PROGRAM.set(path) {
        Ok(()) => Ok(()),
        Err(path) => bail!("another program was chosen before {}", path.display()),
    }
}

/// The `borealis` program under test: that of this build, unless another one was chosen.
pub fn program() -> PathBuf {
    if let Some(chosen) = CHOSEN_PROGRAM.get() {
        return chosen.clone();
    }
    let own = std::env::current_exe().expect("a program knows its own file");
    // Programs are in target/release, and tests in target/release/build/PACKAGE/HASH/out.
    let build_folder = own.ancestors().nth(4).filter(|folder| folder.ends_with("build"));
    build_folder.unwrap_or(&own).with_file_name("borealis")
}

/// The argument that gives a cluster the major version under test, if this command creates an empty one of PostgreSQL.
pub fn version_argument(arguments: &[&str]) -> Option<String> {
    const DECIDING: [&str; 5] = ["--engine-version", "--restore", "--import", "mariadb", "mysql"];
    let creates = matches!(arguments, ["up", ..] | ["cluster", "create", ..]);
    let is_decided = arguments
        .iter()
        .flat_map(|argument| argument.split('='))
        .any(|word| DECIDING.contains(&word));
    let is_selected = std::env::var_os(stock_postgresql::MAJOR_VARIABLE).is_some();
    (creates && is_selected && !is_decided).then(|| format!("--engine-version={}", postgresql_major()))
}

/// Whether these versions of PostgreSQL are installed. If not, the test is reported as skipped.
pub fn has_versions(majors: &[Major]) -> bool {
    let missing = majors.iter().find(|major| pg_programs::find(**major).is_none());
    missing
        .inspect(|major| test_support::skip(format_args!("PostgreSQL {major} is not installed")))
        .is_none()
}

/// Rests between two questions to a cluster, the longer the longer the wait has lasted. Each question starts a process, which
/// takes the processor from what is waited for.
fn pause(waiting_since: Instant) {
    std::thread::sleep((waiting_since.elapsed() / 8).clamp(PAUSE, PAUSE_MAX));
}

/// Another number at each call, for names and ports that must differ between runs with the same seed.
fn random() -> u64 {
    RandomState::new().hash_one(0)
}

/// A duration below `limit`, such as the delay before a kill. The sequence follows from the seed of the run.
pub fn random_below(limit: Duration) -> Duration {
    static CALLS_COUNT: AtomicU64 = AtomicU64::new(0);
    let call = (test_support::seed(), CALLS_COUNT.fetch_add(1, Ordering::Relaxed));
    let number = BuildHasherDefault::<DefaultHasher>::new().hash_one(call);
    limit.mul_f64(number as f64 / u64::MAX as f64)
}

/// A new empty directory that every user may enter.
pub fn new_directory(name: &str) -> PathBuf {
    // Short: the sockets of further clusters lie deep below it.
    let unique = format!("borealis-test-{name}-{:x}", random() as u32);
    let directory = std::env::temp_dir().join(unique);
    std::fs::create_dir_all(&directory).expect("the temporary directory can be written");
    directory
}

fn checked(what: &str, output: Output) -> Result<String> {
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    if !output.status.success() {
        bail!(
            "{what} failed ({}):\n{text}{}",
            output.status,
            String::from_utf8_lossy(&output.stderr)
        );
    }
    Ok(text)
}

impl Cluster {
    /// `borealis up` with these PostgreSQL settings (`shared_buffers=1MB` …). Whoever names the size of the buffers wants pages to come
    /// from the volume: the page cache is as small as can be then, unless its size is named, too. A setting without a value (`borealis.cache_size=`)
    /// keeps its default.
    pub fn up(name: &str, settings: &[&str]) -> Result<Cluster> {
        Cluster::prepare(name, settings)?.started(&[])
    }

    /// The same, with pages on all six storage nodes: any three may go.
    pub fn up_full(name: &str, settings: &[&str]) -> Result<Cluster> {
        Cluster::prepare(name, settings)?.started(&["--segments", "full"])
    }

    /// The same as [`Cluster::up`], for tests of a writer that restarts instead of failing over, and those that add their own readers.
    pub fn up_without_reader(name: &str, settings: &[&str]) -> Result<Cluster> {
        Cluster::prepare(name, settings)?.without_reader().started(&[])
    }

    /// Before its first start: it does not get the default reader.
    pub fn without_reader(mut self) -> Cluster {
        self.has_no_reader = true;
        self
    }

    fn started(mut self, arguments: &[&str]) -> Result<Cluster> {
        for _ in 1..UP_ATTEMPTS_MAX {
            match self.start_with(arguments) {
                Err(error) if error.to_string().contains("is in use by another program") => self.ports = Ports::take(),
                ended => return ended.map(|()| self),
            }
        }
        self.start_with(arguments)?;
        Ok(self)
    }

    /// Everything but `borealis up`.
    pub fn prepare(name: &str, settings: &[&str]) -> Result<Cluster> {
        let names = |name: &str| settings.iter().any(|setting| setting.starts_with(name));
        let cache = (names("shared_buffers=") && !names("borealis.cache_size=")).then_some("borealis.cache_size=128kB");
        let environment = settings
            .iter()
            .chain(&cache)
            .filter(|setting| !setting.ends_with('='))
            .map(|setting| {
                let (name, value) = setting.split_once('=').context("a setting reads name=value")?;
                let variable = name.to_ascii_uppercase().replace('.', "_");
                Ok((format!("BOREALIS_PG_{variable}"), value.to_owned()))
            })
            .collect::<Result<Vec<_>>>()?;
        Ok(Cluster {
            directory: new_directory(name).join("cluster"),
            ports: Ports::take(),
            environment,
            url: String::new(),
            kept: AtomicBool::new(false),
            has_no_reader: false,
        })
    }

    /// Every later command gets this variable, and so do the processes that it starts.
    pub fn set_variable(&mut self, name: &str, value: &str) {
        self.environment.push((name.to_owned(), value.to_owned()));
    }

    /// `borealis up` on the cluster's directory. If that is new, the cluster is created without a template.
    pub fn start(&mut self) -> Result<()> {
        self.run_up(&[])
    }

    /// The same, with further arguments, and from a template where one fits.
    ///
    /// A new cluster whose pages are to come from the volume has no retention window unless they
    /// name one: within a window nothing is folded, and a read of a version that is gone would pass. A new cluster without a
    /// window has no backup either, which would hold versions back until its next upload.
    pub fn start_with(&mut self, arguments: &[&str]) -> Result<()> {
        let has_smallest_cache = |(name, value): &(String, String)| name.ends_with("CACHE_SIZE") && value == "128kB";
        let folds_at_once = self.environment.iter().any(has_smallest_cache)
            && !arguments.contains(&"--retention")
            && !self.directory.join("cluster.json").exists();
        let window: &[&str] = if folds_at_once { &["--retention", "0"] } else { &[] };
        let is_new = !self.directory.join("cluster.json").exists();
        // A template has no reader, and `up` adds the default one only to a cluster that it creates.
        let lacks_reader = self.copy_template(arguments)? && !self.has_no_reader && !arguments.contains(&"--readers");
        let reader: &[&str] = if lacks_reader { &["--readers", "1"] } else { &[] };
        let arguments = [window, reader, arguments].concat();
        self.run_up(&arguments)?;
        if is_new
            && arguments.windows(2).any(|pair| pair == ["--retention", "0"])
            && !arguments.contains(&"--no-backup")
        {
            self.borealis(&["backup", "off"])?;
        }
        Ok(())
    }

    fn run_up(&mut self, arguments: &[&str]) -> Result<()> {
        self.borealis(&[&["up", "--port", &self.port().to_string()], arguments].concat())?;
        self.connect()
    }

    /// Where clients connect to, once `up` has made it.
    pub fn connect(&mut self) -> Result<()> {
        self.url = self.status_with("the cluster endpoint", |status| {
            status["endpoints"]["cluster"].as_str().map(str::to_owned)
        })?;
        Ok(())
    }

    /// Starts a daemon again with some of its settings changed, and waits until it is back.
    pub fn configure(&self, name: &str, change: impl Fn(&mut Value)) -> Result<()> {
        let file = self.directory.join("config").join(format!("{name}.json"));
        let mut config: Value = serde_json::from_slice(&std::fs::read(&file)?)?;
        change(&mut config);
        std::fs::write(&file, serde_json::to_vec(&config)?)?;
        self.borealis(&["kill", name])?;
        self.wait_until_available().map(drop)
    }

    /// The same of all storage nodes, one after the other.
    pub fn configure_storage(&self, change: impl Fn(&mut Value)) -> Result<()> {
        (1..=6).try_for_each(|number| self.configure(&format!("storage-{number}"), &change))
    }

    /// Before its start: it gets ports for a hundred further clusters.
    pub fn take_more_ports(&mut self) {
        self.ports = Ports::take_blocks(4);
    }

    /// Its files stay when it is dropped.
    pub fn keep(&self) {
        self.kept.store(true, Ordering::Relaxed);
    }

    /// The cluster's directory.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Port of the cluster endpoint.
    pub fn port(&self) -> u16 {
        self.ports.endpoint()
    }

    /// The cluster endpoint, password included.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// The superuser's password.
    pub fn password(&self) -> &str {
        let user = self.url.split_once("://").and_then(|(_, rest)| rest.split_once('@'));
        let password = user.and_then(|(user, _)| user.split_once(':'));
        password.map_or("", |(_, password)| password)
    }

    /// `borealis ARGUMENTS --dir …`, not started yet. `up` chooses among the cluster's ports.
    pub fn borealis_command(&self, arguments: &[&str]) -> Command {
        logs::keep_if_removed(&self.directory, arguments);
        let mut command = Command::new(program());
        command.args(arguments);
        if arguments.first() != Some(&"up") || !self.directory.join("cluster.json").exists() {
            command.args(version_argument(arguments));
        }
        if arguments.first() == Some(&"up") {
            command.args(["--ports", &self.ports.of_daemons()]);
            if self.has_no_reader && !arguments.contains(&"--readers") {
                command.args(["--readers", "0"]);
            }
        }
        command
            .arg("--dir")
            .arg(&self.directory)
            .envs(self.environment.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::null());
        command
    }

    /// Runs `borealis ARGUMENTS --dir …`.
    pub fn borealis_output(&self, arguments: &[&str]) -> Result<Output> {
        self.borealis_command(arguments)
            .output()
            .with_context(|| format!("run {}", program().display()))
    }

    /// Runs `borealis ARGUMENTS --dir …` and insists that it succeeds.
    pub fn borealis(&self, arguments: &[&str]) -> Result<String> {
        checked(
            &format!("borealis {}", arguments.join(" ")),
            self.borealis_output(arguments)?,
        )
    }

    /// Gives an order that ends the writer's reign, and waits until one of a later epoch answers.
    pub fn replace_writer(&self, order: &[&str]) -> Result<()> {
        self.replace_writer_asking(order, |query| self.sql(query))
    }

    /// The same, with another client than psql.
    pub fn replace_writer_asking(&self, order: &[&str], sql: impl Fn(&str) -> Result<String>) -> Result<()> {
        let epoch = self.epoch()?;
        self.borealis(order)?;
        let answers = |cluster: &Cluster| Ok(epoch < cluster.epoch()? && sql("SELECT 1")? == "1");
        self.wait_for("a writer of a later epoch", SOON, answers).map(drop)
    }

    /// Kills PostgreSQL with all it holds in memory, and waits for the next epoch.
    pub fn kill_writer(&self) -> Result<()> {
        self.replace_writer(&["kill", "writer"])
    }

    /// Stops storage nodes until nothing can be committed. Pages can still be read.
    pub fn lose_quorum(&self) -> Result<()> {
        for name in WRITE_QUORUM_LOST_WITH {
            self.borealis(&["stop", name])?;
        }
        self.wait_for("the quorum to be lost", SOON, |cluster| {
            Ok(cluster.status()?["volume"]["quorum"]["write"] == "lost")
        })?;
        Ok(())
    }

    /// Starts the storage nodes that [`Cluster::lose_quorum`] has stopped.
    pub fn regain_quorum(&self) -> Result<()> {
        for name in WRITE_QUORUM_LOST_WITH {
            self.borealis(&["start", name])?;
        }
        self.wait_for("rows to be written again", SOON, |cluster| {
            Ok(cluster.sql("CREATE TEMPORARY TABLE written (n int)").is_ok())
        })?;
        Ok(())
    }

    /// Waits until `condition` holds; the error says what was waited for.
    pub fn wait_for(
        &self,
        what: &str,
        limit: Duration,
        mut condition: impl FnMut(&Cluster) -> Result<bool>,
    ) -> Result<Duration> {
        let started = Instant::now();
        loop {
            let last = condition(self);
            if matches!(last, Ok(true)) {
                return Ok(started.elapsed());
            }
            if limit < started.elapsed() {
                let status = self.borealis(&["status"]);
                let status = status.unwrap_or_else(|error| format!("{error:#}"));
                bail!(self.in_vain(format!(
                    "waited {limit:?} in vain for: {what} (last: {last:?})\n{status}"
                )));
            }
            pause(started);
        }
    }

    /// A wait that was in vain: the logs may tell why.
    fn in_vain(&self, what: String) -> String {
        self.keep();
        format!("{what}\nkept: {}", self.directory.display())
    }

    /// Processes whose command line names this cluster's directory.
    pub fn processes(&self) -> Vec<u32> {
        processes::of(&self.directory)
    }

    /// `kill -9` of every process of the cluster, PostgreSQL's included. They are gone when it returns.
    pub fn kill_everything(&self) -> Result<()> {
        kill_everything(&self.directory)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the cluster's directory is kept: {}", self.directory.display());
            if let Ok(text) = self.borealis(&["status"]) {
                eprintln!("{text}");
            }
        }
        if self.directory.exists()
            && let Err(error) = self.borealis(&["down"])
        {
            eprintln!("borealis down: {error:#}");
        }
        match processes::kill(&self.directory) {
            // A second panic would end the program without a word of the first.
            Err(error) if std::thread::panicking() => eprintln!("{error:#}"),
            killed => killed.expect("nothing of a cluster outlives it"),
        }
        // Beside the directory are its copies, and the logs of the clusters that were removed from it.
        crash_check::tear_down(&self.directory.with_file_name(""));
        if !std::thread::panicking()
            && !self.kept.load(Ordering::Relaxed)
            && let Some(parent) = self.directory.parent()
        {
            // What cannot be removed from a temporary directory is a nuisance, not a failed test.
            let _ = std::fs::remove_dir_all(parent);
        }
    }
}

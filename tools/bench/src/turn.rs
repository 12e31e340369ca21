//! One system's turn in one round: the measurements of each part.

use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use harness::new_directory;

use crate::cpu;
use crate::latency;
use crate::plan::{Caches, Extent, Part, Plan};
use crate::results::{Better, Figure, Results};
use crate::system::{STANDBYS, System};

/// Clients of the measurements that have one number of them.
pub const CLIENTS: u32 = 8;
const CLIENTS_READING: [u32; 3] = [1, 8, 32];
const CLIENTS_WRITING: [u32; 2] = [8, 32];
/// No measurement of `pgbench` becomes longer than twice this because its clients are slow to connect.
const SECONDS_MAX: u32 = 30;
/// What `pgbench` reads.
pub const PGBENCH_RELATIONS: &str =
    "'pgbench_accounts', 'pgbench_accounts_pkey', 'pgbench_branches', 'pgbench_tellers'";
/// What sysbench reads.
const SYSBENCH_RELATIONS: &str = "'sbtest1', 'sbtest1_pkey', 'k_1'";
/// Rows that one statement looks up one by one.
const KEYS_COUNT: u32 = 5_000;
/// What a full scan is charged for.
const SCANNED: &str = "a page of a full scan";
/// The scans measure what reading a page costs, so they run without parallel query. Stock PostgreSQL lacks the setting.
const STOCK_EXECUTOR: &str =
    "SELECT set_config(name, 'off', false) FROM pg_settings WHERE name = 'aurora_parallel_query'";
/// Makes a join look its rows up one by one.
pub const NESTED_LOOPS: &str = "SET enable_hashjoin = off; SET enable_mergejoin = off";
/// Where a dump is restored to.
const RESTORED: &str = "restored";

/// One system's turn.
pub struct Turn<'a> {
    pub plan: &'a Plan,
    pub extent: &'a Extent,
    /// From zero.
    pub round: usize,
    pub system: &'a mut System,
    pub results: &'a mut Results,
}

/// The number after `label` in what `pgbench` prints.
pub fn number(text: &str, label: &str) -> Result<f64> {
    let line = text
        .lines()
        .find_map(|line| line.trim_start().strip_prefix(label))
        .with_context(|| format!("no {label} in:\n{text}"))?;
    let value = line.trim_start_matches([' ', '=', ':']).split([' ', '/']).next();
    value
        .and_then(|value| value.parse().ok())
        .with_context(|| format!("{label}{line} holds no number"))
}

/// What was run, as a person would type it.
fn shown(program: &str, arguments: &[&str]) -> String {
    let word = |argument: &&str| {
        let is_plain = !argument.contains([' ', '*', '\'', '(']);
        if is_plain {
            (*argument).to_owned()
        } else {
            format!("\"{argument}\"")
        }
    };
    let words: Vec<String> = arguments.iter().map(word).collect();
    format!("{program} {}", words.join(" "))
}

/// Prewarming one of these by one.
pub fn prewarm(relations: &str) -> String {
    format!("SELECT sum(pg_prewarm(name::regclass)) FROM unnest(ARRAY[{relations}]) name")
}

/// A query for accounts with random keys.
pub fn random_lookups(scale: u32) -> String {
    let rows = scale * 100_000;
    let keys = format!("SELECT 1 + floor(random() * {rows})::int AS aid FROM generate_series(1, {KEYS_COUNT})");
    format!("SELECT sum(abalance) FROM ({keys}) keys JOIN pgbench_accounts USING (aid)")
}

/// Runs a query after another statement. Returns the output of `psql`, the CPU time, and the pages that were not in the buffers.
pub fn cost_of_read(system: &System, database: &str, before: &str, query: &str) -> Result<(String, cpu::Seconds, f64)> {
    let blocks = system.blocks_read(database)?;
    let used = cpu::used(system.directory());
    let arguments = [
        "-X",
        "-c",
        STOCK_EXECUTOR,
        "-c",
        before,
        "-c",
        r"\timing on",
        "-c",
        query,
    ];
    let text = system.client(database, "psql", &arguments)?;
    let used = cpu::difference(&used, &cpu::used(system.directory()));
    Ok((text, used, system.blocks_read(database)? - blocks))
}

impl Turn<'_> {
    /// Makes the database and loads it: the first value of [`Part::Load`].
    pub fn prepare(&mut self) -> Result<()> {
        let database = self.extent.database;
        self.system.sql("postgres", &format!("CREATE DATABASE {database}"))?;
        self.system.sql(database, "CREATE EXTENSION pg_prewarm")?;
        self.load()?;
        if self.extent.parts.contains(&Part::Commit) {
            latency::prepare(self.system, database)?;
        }
        Ok(())
    }

    /// Reads all tables once, so that whatever keeps pages has had its chance.
    pub fn warm(&mut self) -> Result<()> {
        self.system.sql(self.extent.database, &prewarm(PGBENCH_RELATIONS))?;
        Ok(())
    }

    /// All measurements of a part.
    pub fn measure(&mut self, part: Part) -> Result<()> {
        if self.extent.caches == Caches::Buffers && part != Part::Load && part != Part::Sysbench {
            self.warm()?;
        }
        match part {
            // The first was that of `prepare`; the load of the standbys is no more than their beginning.
            Part::Load if self.round == 0 && self.extent.caches != Caches::Empty => Ok(()),
            Part::Load if self.system.name() == STANDBYS => Ok(()),
            Part::Load => self.load(),
            // Reads, too, leave work: storage nodes merge the layers that were read much.
            Part::Select => CLIENTS_READING
                .iter()
                .try_for_each(|clients| self.select(&format!("select-only, clients: {clients}"), "", *clients))
                .and_then(|()| self.rest()),
            Part::Scan => self.scan().and_then(|()| self.rest()),
            Part::Index => self.index(),
            Part::Update => self.update(),
            Part::TpcB => self.tpc_b(),
            Part::Sysbench => self.sysbench(),
            Part::Dump => self.dump(),
            Part::Commit => self.commit(),
            Part::Copies | Part::Crash => unreachable!("these are no measurements of one system"),
        }
    }

    fn push(&mut self, (name, unit, better): (&str, &'static str, Better), command: &str, value: f64) {
        let figure = Figure {
            name,
            unit,
            better,
            command,
        };
        self.results.push(self.extent, figure, self.system, value);
    }

    fn rest(&mut self) -> Result<()> {
        self.results.rest(self.system)
    }

    /// Comes before each measurement of data that is to be in no cache.
    fn forget(&mut self) -> Result<()> {
        match self.extent.caches {
            Caches::Empty => self.system.forget(self.extent.database),
            Caches::Buffers | Caches::Host => Ok(()),
        }
    }

    fn load(&mut self) -> Result<()> {
        let scale = self.extent.scale.to_string();
        let arguments = ["-i", "-q", "-s", &scale];
        let started = Instant::now();
        self.system.pgbench(self.extent.database, &arguments)?;
        let rows = f64::from(self.extent.scale) * 100_000.0;
        let value = rows / started.elapsed().as_secs_f64();
        self.push(("load", "rows/s", Better::More), &shown("pgbench", &arguments), value);
        self.rest()
    }

    /// Runs `pgbench` for so many seconds. They begin before its clients are connected: where that takes more than half of them, it
    /// runs again for longer. What it printed, and the command.
    fn transactions(&self, options: &[&str], clients: u32, seconds: u32) -> Result<(String, String)> {
        let clients = clients.to_string();
        let mut seconds = seconds;
        loop {
            let duration = seconds.to_string();
            let arguments = [options, &["-c", &clients, "-j", "2", "-T", &duration]].concat();
            let text = self.system.pgbench(self.extent.database, &arguments)?;
            // Without a single transaction it tells neither this nor a rate.
            let connected = number(&text, "initial connection time").map_or(f64::INFINITY, |time| time / 1000.0);
            if connected < f64::from(seconds) / 2.0 || SECONDS_MAX < seconds {
                return Ok((text, shown("pgbench", &arguments)));
            }
            seconds *= 2;
        }
    }

    /// Select-only; `order` is what came before it in the command.
    pub fn select(&mut self, name: &str, order: &str, clients: u32) -> Result<()> {
        self.forget()?;
        let (text, command) = self.transactions(&["-n", "-S"], clients, self.plan.seconds_reading)?;
        let command = format!("{order}{command}");
        self.push((name, "tps", Better::More), &command, number(&text, "tps")?);
        Ok(())
    }

    /// Books the time of a statement, as `psql` takes it.
    fn time(&mut self, name: &str, statement: &str) -> Result<()> {
        let arguments = ["-X", "-c", r"\timing on", "-c", statement];
        let text = self.system.client(self.extent.database, "psql", &arguments)?;
        self.push((name, "ms", Better::Less), statement, number(&text, "Time")?);
        Ok(())
    }

    fn scan(&mut self) -> Result<()> {
        let rows = self.extent.scale * 100_000;
        // Another tenth in each round; the command of the first is shown.
        let first = self.round as u32 % 10 * (rows / 10) + 1;
        let full = "SELECT sum(abalance) FROM pgbench_accounts";
        let range = format!("{full} WHERE aid BETWEEN {first} AND {}", first + rows / 10 - 1);
        // From no cache, one process tells what a page costs.
        if self.extent.caches != Caches::Empty {
            self.read(SCANNED, "full scan, parallel", "", full)?;
        }
        let alone = "SET max_parallel_workers_per_gather = 0";
        self.read(SCANNED, "full scan, one process", alone, full)?;
        self.read(
            "a page of a range",
            "index range scan, a tenth",
            "SET enable_seqscan = off",
            &range,
        )?;
        let name = format!("{KEYS_COUNT} rows by random keys");
        self.read(
            "a page at random",
            &name,
            NESTED_LOOPS,
            &random_lookups(self.extent.scale),
        )
    }

    /// Books the time of a statement that reads, as `psql` takes it, after another one; and what a page cost that came from no
    /// cache.
    fn read(&mut self, what: &str, name: &str, before: &str, statement: &str) -> Result<()> {
        self.forget()?;
        let (text, used, blocks) = cost_of_read(self.system, self.extent.database, before, statement)?;
        if self.extent.caches == Caches::Empty {
            self.results.charge(self.extent, what, self.system, &used, blocks);
        }
        let command = [before, statement].join("; ");
        let command = command.trim_start_matches("; ");
        self.push((name, "ms", Better::Less), command, number(&text, "Time")?);
        Ok(())
    }

    fn index(&mut self) -> Result<()> {
        self.forget()?;
        self.time("index build", "CREATE INDEX built ON pgbench_accounts (abalance, aid)")?;
        self.system.sql(self.extent.database, "DROP INDEX built")?;
        self.rest()
    }

    fn update(&mut self) -> Result<()> {
        self.forget()?;
        let statement = format!(
            "UPDATE pgbench_accounts SET abalance = abalance + 1 WHERE aid % 50 = {}",
            self.round
        );
        self.time("update of a fiftieth of the rows", &statement)?;
        self.rest()?;
        self.forget()?;
        self.time("VACUUM after the update", "VACUUM pgbench_accounts")?;
        self.rest()
    }

    fn tpc_b(&mut self) -> Result<()> {
        for clients in CLIENTS_WRITING {
            self.forget()?;
            let before = cpu::used(self.system.directory());
            let (text, command) = self.transactions(&["-n"], clients, self.plan.seconds_writing)?;
            let name = format!("TPC-B, clients: {clients}");
            self.push((&name, "tps", Better::More), &command, number(&text, "tps")?);
            self.rest()?;
            let used = cpu::difference(&before, &cpu::used(self.system.directory()));
            let transactions = number(&text, "number of transactions actually processed")?;
            self.results
                .charge(self.extent, "a TPC-B transaction", self.system, &used, transactions);
        }
        Ok(())
    }

    /// Makes sysbench's table if it is not there, as sysbench does, but filled by one statement.
    fn prepare_sysbench(&mut self) -> Result<()> {
        let database = self.extent.database;
        if self.system.sql(database, "SELECT to_regclass('sbtest1') IS NULL")? == "f" {
            return Ok(());
        }
        self.system.sysbench(
            database,
            &["oltp_read_write", "--tables=1", "--table-size=1", "prepare"],
        )?;
        let rows = self.extent.sysbench_rows();
        self.system.sql(database, "TRUNCATE sbtest1 RESTART IDENTITY")?;
        self.system.sql(
            database,
            &format!(
                "INSERT INTO sbtest1 (k, c, pad) SELECT 1 + random() * {}, rpad(i::text, 119, '-'), rpad(i::text, 59, '-')
                 FROM generate_series(1, {rows}) i",
                rows - 1
            ),
        )?;
        self.system.sql(database, "VACUUM ANALYZE sbtest1")?;
        self.rest()
    }

    fn sysbench(&mut self) -> Result<()> {
        if std::process::Command::new("sysbench")
            .arg("--version")
            .output()
            .is_err()
        {
            let remark = "sysbench is not installed, and could not be: its transactions are missing here.";
            self.results.remark(remark.to_owned());
            return Ok(());
        }
        self.prepare_sysbench()?;
        if self.extent.caches == Caches::Buffers {
            self.system.sql(self.extent.database, &prewarm(SYSBENCH_RELATIONS))?;
        }
        self.forget()?;
        let rows = format!("--table-size={}", self.extent.sysbench_rows());
        let threads = format!("--threads={CLIENTS}");
        let time = format!("--time={}", self.plan.seconds_writing);
        let arguments = ["oltp_read_write", "--tables=1", &rows, &threads, &time, "run"];
        let text = self.system.sysbench(self.extent.database, &arguments)?;
        let name = format!("sysbench oltp_read_write, clients: {CLIENTS}");
        self.push(
            (&name, "tps", Better::More),
            &shown("sysbench", &arguments),
            rate(&text)?,
        );
        self.rest()
    }

    fn dump(&mut self) -> Result<()> {
        let directory = new_directory("dump");
        let dumped = self.dump_in(&directory);
        // What cannot be removed from a temporary directory is a nuisance, not a failed run.
        let _ = std::fs::remove_dir_all(&directory);
        dumped
    }

    fn dump_in(&mut self, directory: &Path) -> Result<()> {
        let file = directory.join("dump");
        let file = file.to_str().context("the temporary directory has a plain name")?;
        let database = self.extent.database;
        self.forget()?;
        let mut started = Instant::now();
        let arguments = ["-Fc", "-t", "pgbench_*", "-f", file];
        self.system.client(database, "pg_dump", &arguments)?;
        let figure = ("pg_dump", "s", Better::Less);
        self.push(
            figure,
            "pg_dump -Fc -t \"pgbench_*\" -f dump",
            started.elapsed().as_secs_f64(),
        );
        self.system.sql("postgres", &format!("CREATE DATABASE {RESTORED}"))?;
        started = Instant::now();
        self.system.client(RESTORED, "pg_restore", &["-d", RESTORED, file])?;
        let figure = ("pg_restore", "s", Better::Less);
        self.push(figure, "pg_restore -d restored dump", started.elapsed().as_secs_f64());
        self.system.sql("postgres", &format!("DROP DATABASE {RESTORED}"))?;
        self.rest()
    }

    fn commit(&mut self) -> Result<()> {
        let seconds = self.plan.seconds_reading;
        let latencies = latency::measure(self.system, self.extent.database, seconds)?;
        let command = latency::command(seconds);
        for ((script, _), latency) in latency::SCRIPTS.iter().zip(latencies) {
            for (what, value) in [("median", latency.p50), ("99 of 100", latency.p99)] {
                let name = format!("{script} of one row, {what}");
                self.push((&name, "ms", Better::Less), &command, value);
            }
        }
        self.rest()
    }

    /// Bytes sent for a transaction, from a fresh checkpoint, by those who count them.
    pub fn sent(&mut self) -> Result<()> {
        self.system.sql("postgres", "CHECKPOINT")?;
        self.rest()?;
        let Some(before) = self.system.log_bytes()? else {
            return Ok(());
        };
        let each = self.plan.sent_transactions / CLIENTS;
        let (clients, transactions) = (CLIENTS.to_string(), each.to_string());
        let arguments = ["-n", "-c", &clients, "-j", "2", "-t", &transactions];
        self.system.pgbench(self.extent.database, &arguments)?;
        let after = self.system.log_bytes()?.context("who counts goes on counting")?;
        ensure!(before < after, "{} sent nothing", self.system.name());
        let bytes = (after - before) as f64 / f64::from(each * CLIENTS);
        let figure = ("bytes sent for a TPC-B transaction", "bytes", Better::Less);
        self.push(figure, &format!("CHECKPOINT; {}", shown("pgbench", &arguments)), bytes);
        self.rest()
    }
}

/// The transactions a second in what sysbench prints: `transactions: 1234 (616.98 per sec.)`.
pub fn rate(text: &str) -> Result<f64> {
    let line = text.lines().find(|line| line.trim_start().starts_with("transactions:"));
    let value = line.and_then(|line| line.split_once('(')?.1.split_once(' ')?.0.parse().ok());
    value.with_context(|| format!("sysbench tells no rate:\n{text}"))
}

#[cfg(test)]
mod tests {
    use super::{number, rate, shown};

    #[test]
    fn numbers_are_found_in_what_programs_print() {
        let text =
            "number of transactions actually processed: 16/16\nlatency average = 0.250 ms\ntps = 3999.5 (without)\n";
        assert_eq!(number(text, "tps").unwrap(), 3999.5);
        assert_eq!(number(text, "latency average").unwrap(), 0.25);
        assert_eq!(number(text, "number of transactions actually processed").unwrap(), 16.0);
        assert!(number(text, "number of failed transactions").is_err());
        assert!(number("tps = fast", "tps").is_err());
        assert_eq!(
            number("SET\nTime: 1625.839 ms (00:01.626)\n", "Time").unwrap(),
            1625.839
        );
        let text = "SQL statistics:\n    transactions:                        1234   (616.98 per sec.)\n";
        assert_eq!(rate(text).unwrap(), 616.98);
        assert!(rate("FATAL: no table").is_err());
    }

    #[test]
    fn a_command_can_be_typed_as_it_is_shown() {
        assert_eq!(shown("pg_dump", &["-t", "pgbench_*"]), "pg_dump -t \"pgbench_*\"");
    }
}

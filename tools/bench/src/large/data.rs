//! The databases of the large volume: their load, their transactions and their verification.

use anyhow::{Context, Result, ensure};
use harness::{Cluster, Session};

pub const GIGABYTE: u64 = 1_000_000_000;
pub const DATABASES_COUNT: u64 = 10;
/// Two rows fill a page.
const ROW_BYTES: u64 = 4096;
/// One transaction loads 250 MB.
const TRANSACTION_ROWS: u64 = GIGABYTE / 4 / ROW_BYTES;

pub struct Data<'a> {
    cluster: &'a Cluster,
    /// The rows of each database.
    rows_count: u64,
}

fn databases() -> impl Iterator<Item = String> {
    (1..=DATABASES_COUNT).map(|number| format!("large_{number}"))
}

impl Data<'_> {
    pub fn new(cluster: &Cluster, gigabytes: u64) -> Data<'_> {
        let rows_count = (gigabytes * GIGABYTE).div_ceil(DATABASES_COUNT * ROW_BYTES);
        Data { cluster, rows_count }
    }

    /// Fills the first databases by `INSERT`, and makes the others copies of the last of these.
    pub fn load(&self, inserted_count: u64) -> Result<()> {
        for (number, database) in (1..).zip(databases()) {
            if number <= inserted_count {
                self.cluster.sql(&format!("CREATE DATABASE {database}"))?;
                self.insert(&database)?;
            } else {
                self.cluster
                    .sql(&format!("CREATE DATABASE {database} TEMPLATE large_{inserted_count}"))?;
            }
            println!("        {database} is loaded");
        }
        Ok(())
    }

    fn insert(&self, database: &str) -> Result<()> {
        let (server, _) = self
            .cluster
            .url()
            .rsplit_once('/')
            .context("the URL names no database")?;
        let session = Session::open(&format!("{server}/{database}"))?;
        session.sql(include_str!("table.sql"))?;
        for first in (1..=self.rows_count).step_by(TRANSACTION_ROWS as usize) {
            let last = self.rows_count.min(first + TRANSACTION_ROWS - 1);
            session.sql(&format!(
                "INSERT INTO large SELECT id, 0, payload(id) FROM generate_series({first}::bigint, {last}) AS id"
            ))?;
        }
        Ok(())
    }

    /// Runs one client for each database, and returns the number of acknowledged updates.
    pub fn read_and_update(&self, seconds: u32) -> Result<u64> {
        let script = self.cluster.directory().with_file_name("transaction.sql");
        std::fs::write(&script, include_str!("transaction.sql"))?;
        let run_client = &|database: String| -> Result<u64> {
            let report = self.cluster.pgbench(&[
                "--no-vacuum",
                "--protocol=prepared",
                &format!("--time={seconds}"),
                &format!("--define=rows={}", self.rows_count),
                &format!("--file={}", script.display()),
                &database,
            ])?;
            let mut lines = report.lines();
            let count = lines.find_map(|line| line.strip_prefix("number of transactions actually processed: "));
            Ok(count
                .with_context(|| format!("pgbench reports no count:\n{report}"))?
                .parse()?)
        };
        std::thread::scope(|scope| {
            let clients = Vec::from_iter(databases().map(|database| scope.spawn(move || run_client(database))));
            clients
                .into_iter()
                .map(|client| client.join().expect("a client does not panic"))
                .sum()
        })
    }

    /// Scans all tables for their rows and for this many updates. Returns the number of rows.
    pub fn verify(&self, updates_count: u64) -> Result<u64> {
        let expected = format!("{}|{}|", self.rows_count, self.rows_count * (self.rows_count + 1) / 2);
        let mut found_count = 0;
        for database in databases() {
            let found = self
                .cluster
                .sql_at(&database, "SELECT count(*), sum(id), sum(updates) FROM large")?;
            let wrong =
                || format!("the count and the sums of {database} are {found}, and should begin with {expected}");
            found_count += found.strip_prefix(&expected).with_context(wrong)?.parse::<u64>()?;
            println!("        {database} is verified");
        }
        ensure!(
            found_count == updates_count,
            "the rows have {found_count} updates, but {updates_count} were acknowledged"
        );
        Ok(DATABASES_COUNT * self.rows_count)
    }

    /// The size of the tables and their indexes.
    pub fn bytes(&self) -> Result<u64> {
        let query = "SELECT pg_total_relation_size('large')";
        databases()
            .map(|database| Ok(self.cluster.sql_at(&database, query)?.parse::<u64>()?))
            .sum()
    }
}

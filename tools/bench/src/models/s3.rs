//! An import from S3 beside psql's `\copy` of the same file, and its memory at two sizes.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::bucket::{self, SECRET, Server};
use harness::{Cluster, Session, private_bytes, resident, run_tool};

use crate::spread::in_turns;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);

/// The rows per second of the import and of `\copy` in each round, and a table of the peak memory.
pub(super) struct Imports {
    pub(super) plain: Vec<[f64; 2]>,
    pub(super) gzip: Vec<[f64; 2]>,
    pub(super) memory: String,
}

pub(super) fn measure(cluster: &Cluster, rows_count: u32, rounds: usize) -> Result<Imports> {
    let (session, folder) = (Session::open(cluster.url())?, cluster.directory().join("s3-server"));
    let (server, file) = (
        Server::start_minio(&folder)?,
        format!("{}/orders.csv", folder.display()),
    );
    session
        .sql("CREATE EXTENSION aws_s3 CASCADE; CREATE TABLE orders (id bigint, day date, price numeric, note text)")?;
    server.wait_until_ready(cluster)?;
    bucket::register(cluster, &["s3://backups"], (&server.url(), SECRET))?;

    let mut memory =
        "| Imported file | Peak memory of the model gateway | Peak private memory of the backend |\n|---:|---:|---:|\n"
            .to_owned();
    for count in [rows_count / 10, rows_count] {
        let rows = format!(
            "SELECT n, date '2024-01-01' + n % 365, n % 9973 * 0.01, repeat(md5(n::text), 2) FROM generate_series(1, {count}) n"
        );
        cluster.sql(&format!("\\copy ({rows}) TO '{file}' csv"))?;
        let content = std::fs::read(&file)?;
        server.put("orders.csv", &content)?;
        let backend = peak_of_backend(&session, &import("orders.csv"))?;
        let (_, gateway) = resident((*cluster.model_gateways().first().context("no model gateway runs")?).into())?;
        let [size, gateway, backend] =
            [content.len() as u64, gateway, backend].map(|bytes| bytes as f64 / f64::from(1 << 20));
        memory += &format!("| {size:.0} MiB | {gateway:.1} MiB | {backend:.1} MiB |\n");
    }
    run_tool(Command::new("gzip").args(["--fast", "--keep", &file]))?;
    server.put("orders.csv.gz", &std::fs::read(format!("{file}.gz"))?)?;

    let compare = |name: &str, source: String| {
        in_turns(
            rounds,
            [&import(name), &format!("\\copy orders FROM {source} csv")],
            |statement| {
                session.sql("TRUNCATE orders")?;
                let started = Instant::now();
                let output = cluster.client("psql", &["-XAt", "-c", statement])?;
                ensure!(
                    output.split_whitespace().any(|word| word == rows_count.to_string()),
                    "rows are missing: {output}"
                );
                Ok(f64::from(rows_count) / started.elapsed().as_secs_f64())
            },
        )
    };
    Ok(Imports {
        plain: compare("orders.csv", format!("'{file}'"))?,
        gzip: compare("orders.csv.gz", format!("PROGRAM 'zcat {file}.gz'"))?,
        memory,
    })
}

fn import(name: &str) -> String {
    format!("SELECT aws_s3.table_import_from_s3('orders', '', 'csv', 'backups', '{name}', NULL)")
}

/// The memory is sampled, because the kernel's peak includes the shared buffers that the backend has touched.
fn peak_of_backend(session: &Session, statement: &str) -> Result<u64> {
    let pid = session.sql("BEGIN; SELECT pg_backend_pid()")?.parse()?;
    std::thread::scope(|scope| {
        let (running, mut peak) = (scope.spawn(|| session.sql(&format!("{statement}; COMMIT"))), 0);
        while !running.is_finished() {
            peak = private_bytes(pid)?.max(peak);
            std::thread::sleep(SAMPLE_INTERVAL);
        }
        running
            .join()
            .expect("the statement's thread does not panic")
            .map(|_| peak)
    })
}

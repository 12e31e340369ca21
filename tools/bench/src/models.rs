//! Models from SQL: batches beside single calls, and local embeddings beside Python's onnxruntime.

mod s3;

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::Args;
use harness::models::{EMBEDDING, ReferenceRun};
use harness::{Cluster, ModelServer, Session};

use crate::machine::Machine;
use crate::spread::{in_turns, median, ratios};

const ENDPOINT_DELAY: Duration = Duration::from_millis(20);
const BATCHED_ROWS: u32 = 10_000;
/// Each row takes the same time, and 10,000 would take more than three minutes.
const SINGLE_ROWS: u32 = 100;
const REVIEW: &str = "The parcel arrived two days early, and the lamp was easy to assemble without any tools. Its light is warm \
                      enough for reading, although the cable could be longer, and the switch feels flimsy for such an expensive product.";

/// How often and how large.
#[derive(Args)]
pub struct Sizes {
    /// Rounds of each measurement.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// The texts that each round embeds.
    #[arg(long, default_value_t = 600)]
    texts: u32,
    /// The rows of the file that each round imports from S3.
    #[arg(long, default_value_t = 1_000_000)]
    imported_rows: u32,
}

/// Measures, and publishes the report.
pub fn run(sizes: &Sizes) -> Result<()> {
    let machine = Machine::observe()?;
    let cluster = Cluster::up_without_reader("models", &[])?;
    let session = Session::open(cluster.url())?;
    session.sql("CREATE EXTENSION aws_ml CASCADE")?;
    // This comes first, so that the gateway's memory includes no model.
    let imports = s3::measure(&cluster, sizes.imported_rows, sizes.rounds)?;
    let import = format!("Import of {} CSV rows from MinIO on the same host", sizes.imported_rows);
    let report = format!(
        "Medians of {} alternating rounds.\n\n\
         | Measurement | Rows/s | Baseline | Its rows/s | Relative throughput |\n|---|---:|---|---:|---|\n{}{}{}{}\n{}",
        sizes.rounds,
        batching(&cluster, &session, sizes)?,
        embeddings(&cluster, &session, sizes)?,
        row(&import, "`\\copy` from a local file", &imports.plain)?,
        row("The same import with gzip", "`\\copy` from `zcat`", &imports.gzip)?,
        imports.memory,
    );
    machine.publish("Models and S3 from SQL", &report)
}

fn batching(cluster: &Cluster, session: &Session, sizes: &Sizes) -> Result<String> {
    let server = ModelServer::start()?;
    server.set_delay(ENDPOINT_DELAY);
    cluster.borealis(&[
        "model",
        "add",
        "echo",
        "--protocol",
        "sagemaker",
        "--url",
        &server.url(),
    ])?;
    session.sql("SELECT aws_sagemaker.invoke_endpoint('echo', NULL, 0)")?;
    let rounds = in_turns(
        sizes.rounds,
        [("on", BATCHED_ROWS), ("off", SINGLE_ROWS)],
        |(batches, rows_count)| {
            let query = format!(
            "SET LOCAL apg_enable_function_migration = {batches};
             SELECT count(*) FROM generate_series(1, {rows_count}) n WHERE aws_sagemaker.invoke_endpoint('echo', NULL, n)::int = n"
        );
            rate(session, &query, rows_count)
        },
    )?;
    let name = format!(
        "{BATCHED_ROWS} rows, with an endpoint that answers after {} ms",
        ENDPOINT_DELAY.as_millis()
    );
    row(&name, &format!("{SINGLE_ROWS} rows, one by one"), &rounds)
}

fn embeddings(cluster: &Cluster, session: &Session, sizes: &Sizes) -> Result<String> {
    cluster.borealis(&["model", "pull", "embeddings"])?;
    session.sql(&format!(
        "CREATE TABLE texts AS SELECT id, id || ' ' || left('{REVIEW}', 20 + id * 37 % 200) body FROM generate_series(1, {}) id;
         SELECT {EMBEDDING} FROM texts WHERE id = 1",
        sizes.texts
    ))?;
    let rounds = in_turns(sizes.rounds, [false, true], |is_reference| match is_reference {
        true => Ok(f64::from(sizes.texts) / ReferenceRun::of(cluster)?.seconds),
        false => rate(session, &format!("SELECT count({EMBEDDING}) FROM texts"), sizes.texts),
    })?;
    let name = format!("Local embeddings of {} texts with 20 to 220 characters", sizes.texts);
    row(&name, "Python's onnxruntime, in sorted batches of 32", &rounds)
}

/// The rows per second of a query that counts them.
fn rate(session: &Session, query: &str, rows_count: u32) -> Result<f64> {
    let started = Instant::now();
    ensure!(
        session.sql(query)? == rows_count.to_string(),
        "a row has no result or a wrong one"
    );
    Ok(f64::from(rows_count) / started.elapsed().as_secs_f64())
}

fn row(name: &str, baseline: &str, rounds: &[[f64; 2]]) -> Result<String> {
    let [ours, theirs] = [0, 1].map(|side| median(&Vec::from_iter(rounds.iter().map(|round| round[side]))));
    let ratio = ratios(&Vec::from_iter(rounds.iter().map(|[ours, theirs]| ours / theirs)))?;
    Ok(format!("| {name} | {ours:.0} | {baseline} | {theirs:.0} | {ratio} |\n"))
}

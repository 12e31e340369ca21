//! Clients that share backends: their speed beside clients with backends of their own and beside PgBouncer, what idle ones cost, and
//! clients with TLS beside those of stock PostgreSQL.

use std::fmt::Write;
use std::process::Child;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use clap::Args;
use harness::wire::{Wire, execute, parse};
use harness::{Cluster, SOON};
use serde_json::json;

use crate::cpu;
use crate::machine::{self, Machine};
use crate::spread::{in_turns, ratios};
use crate::stock::{Stock, as_postgres};

const BACKENDS_COUNT: usize = 16;
const IDLE_BACKENDS_COUNT: usize = 50;
const PGBOUNCER: &str = "/usr/sbin/pgbouncer";
const SELECT: &str = "SELECT abalance FROM pgbench_accounts WHERE aid = :aid;\n";
/// A few percent show only in so many times the rounds, which are short with few clients.
const FEW_CLIENTS_FACTOR: usize = 5;
const THINKING_MS: u32 = 10;
/// The proxy has a file open for each client, and some beside them.
const OTHER_FILES: u64 = 400;

/// How much.
#[derive(Args)]
pub struct Sizes {
    /// Rounds of each measurement.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Statements in each round.
    #[arg(long, default_value_t = 40_000)]
    statements: usize,
    /// Idle clients, as far as the limit on open files allows.
    #[arg(long, default_value_t = 10_000)]
    idle: u64,
}

/// Ends with the run.
struct PgBouncer(Child);

impl Drop for PgBouncer {
    fn drop(&mut self) {
        if let Err(error) = self.0.kill().and_then(|()| self.0.wait()) {
            eprintln!("PgBouncer stays: {error}");
        }
    }
}

/// Measures, and publishes the report.
pub fn run(sizes: &Sizes) -> Result<()> {
    ensure!(
        std::path::Path::new(PGBOUNCER).exists(),
        "there is no {PGBOUNCER}: Debian's package pgbouncer has it"
    );
    let machine = Machine::observe()?;
    let files_max = machine::raise_files_limit()?;
    let stock = Stock::start("clients-stock")?;
    let cluster = Cluster::up_without_reader("clients", &[])?;
    // As stock's: passwords would take most of a login's time.
    std::fs::write(
        cluster.directory().join("pg_hba.conf"),
        "host all all 127.0.0.1/32 trust\n",
    )?;
    cluster.sql("SELECT pg_reload_conf()")?;
    cluster.pgbench(&["-i", "-q", "-s", "7"])?;
    let mut text = speeds(&cluster, &stock, sizes)?;
    let count = sizes.idle.min(files_max.map_or(u64::MAX, |files| files - OTHER_FILES));
    text += &idle_clients(&cluster, &stock, count as usize)?;
    text += &encrypted(&cluster, &stock, sizes)?;
    machine.publish("Clients that share backends", &text)
}

fn url(port: u16) -> String {
    format!("postgres://postgres@127.0.0.1:{port}/postgres")
}

fn speeds(cluster: &Cluster, stock: &Stock, sizes: &Sizes) -> Result<String> {
    cluster.configure_proxy(json!({ "backends_max": BACKENDS_COUNT }))?;
    let direct = cluster.endpoint("instances/instance-1")?;
    let address = cluster.writer()?["address"]
        .as_str()
        .context("the writer's address")?
        .to_owned();
    let (settings, port) = (stock.directory().join("pgbouncer.ini"), stock.spare_port());
    let lines = format!(
        "[databases]\npostgres = host={} user=postgres\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\n\
         auth_type = any\npool_mode = transaction\ndefault_pool_size = {BACKENDS_COUNT}\nmax_client_conn = 3000\n",
        address.replace(':', " port=")
    );
    std::fs::write(&settings, lines)?;
    let bouncer = as_postgres(PGBOUNCER.as_ref()).arg("-q").arg(settings).spawn();
    let _bouncer = PgBouncer(bouncer.context("start PgBouncer")?);
    cluster.wait_for("PgBouncer", SOON, |_| Ok(Wire::open(&url(port)).is_ok()))?;

    let mut text = format!(
        "`pgbench` selects one row by its key, on {BACKENDS_COUNT} backends of the same writer; {} rounds of {} statements, in turns, and five times as many with 8 clients. \
         Relative throughput: median (least to most).\n\n| clients | threads of `pgbench` | statements in a transaction | as {BACKENDS_COUNT} clients at most, each with its \
         own backend | as through PgBouncer |\n|---|---|---|---|---|\n",
        sizes.rounds, sizes.statements
    );
    let script = stock.directory().join("script.sql");
    let rate = |url: &str, clients: usize, threads: usize, statements: usize| {
        let each = (sizes.statements / statements / clients).max(1);
        let arguments = format!("-n -j {threads} -c {clients} -t {each} -f {} {url}", script.display());
        transactions_a_second(&cluster.pgbench(&arguments.split(' ').collect::<Vec<_>>())?)
    };
    // A thread of `pgbench` polls all its clients for each answer: with a thousand of them that is most of the work.
    for (clients, threads, statements) in [(8, 2, 1), (200, 2, 1), (2000, 100, 1), (2000, 2, 1), (200, 2, 5)] {
        let body = if statements == 1 {
            SELECT.to_owned()
        } else {
            format!("BEGIN;\n{}END;\n", SELECT.repeat(statements))
        };
        std::fs::write(&script, format!("\\set aid random(1, 700000)\n{body}"))?;
        let ways = [
            (&*direct, clients.min(BACKENDS_COUNT)),
            (cluster.url(), clients),
            (&url(port), clients),
        ];
        let rounds_count = sizes.rounds
            * if clients <= BACKENDS_COUNT {
                FEW_CLIENTS_FACTOR
            } else {
                1
            };
        let rounds = in_turns(rounds_count, ways, |(url, clients)| {
            rate(url, clients, threads, statements)
        })?;
        let against = |[own, ours, bouncer]: [f64; 3]| (ours / own, ours / bouncer);
        let (of_own, of_bouncer): (Vec<_>, Vec<_>) = rounds.into_iter().map(against).unzip();
        writeln!(
            text,
            "| {clients} | {threads} | {statements} | {} | {} |",
            ratios(&of_own)?,
            ratios(&of_bouncer)?
        )?;
    }
    // Such a client has another backend for each transaction.
    std::fs::write(
        &script,
        format!("\\set aid random(1, 700000)\n{SELECT}\\sleep {THINKING_MS} ms\n"),
    )?;
    let rounds = in_turns(sizes.rounds, [cluster.url(), &url(port)], |url| rate(url, 200, 2, 1))?;
    let of_bouncer: Vec<f64> = rounds.iter().map(|[ours, bouncer]| ours / bouncer).collect();
    writeln!(
        text,
        "| 200 that think {THINKING_MS} ms after each | 2 | 1 | | {} |",
        ratios(&of_bouncer)?
    )?;
    Ok(text)
}

/// Comes last, because it turns TLS on in the stock server.
fn encrypted(cluster: &Cluster, stock: &Stock, sizes: &Sizes) -> Result<String> {
    const CLIENTS_COUNT: usize = 8;
    let folder = cluster.directory().join("tls").display().to_string();
    let ports = [cluster.port(), stock.port()];
    cluster.pgbench(&["-i", "-q", "-s", "7", &url(stock.port())])?;
    let verified = |port| format!("{}?sslmode=verify-full&sslrootcert={folder}/ca.crt", url(port));
    for port in ports {
        let mut wire = Wire::open(&url(port))?;
        for statement in [
            &format!("ALTER SYSTEM SET ssl_cert_file = '{folder}/server.crt'"),
            &format!("ALTER SYSTEM SET ssl_key_file = '{folder}/server.key'"),
            "ALTER SYSTEM SET ssl = on",
            "SELECT pg_reload_conf()",
        ] {
            let answer = wire.sql(statement)?;
            ensure!(!answer.starts_with('E'), "{statement}: {answer}");
        }
        cluster.wait_for("TLS", SOON, |_| Ok(Wire::open(&verified(port)).is_ok()))?;
    }
    let rate = |url: &str| {
        let (clients, each) = (
            CLIENTS_COUNT.to_string(),
            (sizes.statements / CLIENTS_COUNT).max(1).to_string(),
        );
        transactions_a_second(&cluster.pgbench(&["-n", "-S", "-j", "2", "-c", &clients, "-t", &each, url])?)
    };
    // Both servers have the table in their buffers then.
    ports.into_iter().try_for_each(|port| rate(&verified(port)).map(drop))?;
    let plain = format!("{}?sslmode=disable", url(cluster.port()));
    let ways = [&*verified(cluster.port()), &verified(stock.port()), &plain];
    let rounds = in_turns(FEW_CLIENTS_FACTOR * sizes.rounds, ways, rate)?;
    let against = |[ours, stock, plain]: [f64; 3]| (ours / stock, ours / plain);
    let (of_stock, of_plain): (Vec<_>, Vec<_>) = rounds.into_iter().map(against).unzip();
    Ok(format!(
        "\n| select-only, {CLIENTS_COUNT} clients with TLS 1.3 | relative throughput |\n|---|---|\n| as stock PostgreSQL with TLS | {} |\n\
         | as without TLS | {} |\n",
        ratios(&of_stock)?,
        ratios(&of_plain)?
    ))
}

/// What `pgbench` says of itself, without the time in which it connects.
pub fn transactions_a_second(said: &str) -> Result<f64> {
    let rate = said.split_once("tps = ").and_then(|(_, rest)| rest.split(' ').next());
    Ok(rate.context("pgbench tells no rate")?.parse()?)
}

/// Kibibytes of the proxy, and of all files in memory, which hold the shared session state.
fn kibibytes(cluster: &Cluster) -> Result<f64> {
    let host = std::fs::read_to_string("/proc/meminfo")?;
    let shared = host.split_whitespace().skip_while(|word| *word != "Shmem:").nth(1);
    Ok(1024.0 * cpu::memory(cluster.directory())["proxy"] + shared.context("no Shmem")?.parse::<f64>()?)
}

fn idle_clients(cluster: &Cluster, stock: &Stock, count: usize) -> Result<String> {
    const TURNS: usize = 5;
    cluster.configure_proxy(json!({ "backends_max": IDLE_BACKENDS_COUNT }))?;
    let open = |url: &str| {
        let mut wire = Wire::open(url)?;
        wire.sql("SET work_mem = '8MB'")?;
        wire.ask(&[parse("own", "SELECT current_setting('work_mem')")])?;
        anyhow::Ok(wire)
    };
    let (before, mut wires, mut rates) = (kibibytes(cluster)?, Vec::new(), Vec::new());
    for _ in 0..TURNS {
        let began = Instant::now();
        (0..count / TURNS).try_for_each(|_| open(cluster.url()).map(|wire| wires.push(wire)))?;
        let (ours, began) = (began.elapsed() / (count / TURNS) as u32, Instant::now());
        (0..200).try_for_each(|_| open(&url(stock.port())).map(drop))?;
        rates.push((began.elapsed() / 200).div_duration_f64(ours));
    }
    for wire in &mut wires {
        let answer = wire.ask(&[execute("own")])?;
        ensure!(answer == "2, D 8MB, C SELECT 1, Z I", "{answer}");
    }
    let each = (kibibytes(cluster)? - before) / wires.len() as f64;
    Ok(format!(
        "\n| {} clients with a setting and a prepared statement, on {IDLE_BACKENDS_COUNT} backends | |\n|---|---|\n\
         | memory for each, in the proxy and the shared session state | {each:.1} KiB |\n\
         | new connections a second, one after the other, against stock PostgreSQL where each leaves again | {} |\n",
        wires.len(),
        ratios(&rates)?
    ))
}

//! What it costs that MariaDB's clients survive their server, and how long an idle one waits for the next.

use std::time::Instant;

use anyhow::Result;
use mariadb_tests::sysbench::Sysbench;
use mariadb_tests::{Address, Session, up};

use crate::machine::Machine;
use crate::spread::median;
use crate::tables::{cell, table};

const ROWS_COUNT: u32 = 10_000;

/// Measures for so many rounds, and publishes the report.
pub fn run(rounds: usize) -> Result<()> {
    let (machine, cluster) = (Machine::observe()?, up("bench", &[], &[])?);
    let endpoint = Address::of(cluster.url())?;
    let through_endpoint = Sysbench::load(&endpoint, ROWS_COUNT)?;
    let direct = through_endpoint.at_writer(&Address {
        port: endpoint.sql("SELECT @@port")?.parse()?,
        ..endpoint.clone()
    });
    let (mut text, mut rows) = (String::new(), Vec::new());
    for clients_count in [1, 8] {
        let mut rates = [Vec::new(), Vec::new()];
        for _ in 0..rounds {
            for (rates, sysbench) in rates.iter_mut().zip([&through_endpoint, &direct]) {
                rates.push(sysbench.run("oltp_point_select", clients_count, 1)?.rate);
            }
        }
        let ratio = median(&Vec::from_iter(
            rates[0].iter().zip(&rates[1]).map(|(ours, direct)| ours / direct),
        ));
        rows.push(vec![
            clients_count.to_string(),
            cell(&rates[0]),
            cell(&rates[1]),
            format!("**{ratio:.2}**"),
        ]);
    }
    let head = [
        "clients",
        "point selects/s at the endpoint",
        "at the server's own port",
        "relative throughput",
    ];
    table(&mut text, &head.map(str::to_owned), &rows)?;

    let (mut idle, mut rows) = (Session::open(&endpoint)?, Vec::new());
    idle.sql("USE sbtest")?;
    for order in [&["kill", "writer"][..], &["failover"]] {
        let mut measure = |_| {
            let began = Instant::now();
            cluster.borealis(order)?;
            idle.sql("UPDATE sbtest1 SET k = k + 1 WHERE id = 1")
                .map(|_| began.elapsed().as_secs_f64())
        };
        rows.push(vec![
            format!("`{}`", order.join(" ")),
            cell(&(0..rounds.div_ceil(2)).map(&mut measure).collect::<Result<Vec<_>>>()?),
        ]);
    }
    text.push('\n');
    table(
        &mut text,
        &["command", "seconds until an idle session has committed"].map(str::to_owned),
        &rows,
    )?;
    machine.publish("MariaDB's sessions", &text)
}

//! Everything that writes to the cluster: two web applications, pgbench and the ledger.

pub mod forum;
mod pgbench;
mod shop;
mod web_server;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::hosts::{Ledger, Network};

use crate::database::Database;
use crate::journal::Journal;
use crate::meter::Meter;
use crate::site::Site;
use crate::worker::Worker;
use web_server::WebServer;

const LEDGER_CLIENTS_COUNT: usize = 3;
const LEDGER_PAUSE: Duration = Duration::from_millis(100);
/// A workload has recovered after this many more successful requests.
const PROGRESS_COUNT: u64 = 10;

pub struct Workloads {
    pub ledger: Ledger,
    pub meters: [Meter; 3],
    workers: [Worker; 3],
    orders: shop::Orders,
    network: Network,
    writer: Database,
    _servers: [WebServer; 2],
}

impl Workloads {
    /// Creates the tables, and starts the servers and their clients.
    pub fn start(site: &Site, journal: &Journal, seed: u64) -> Result<Workloads> {
        shop::install(&site.writer)?;
        forum::install(&site.writer)?;
        pgbench::install(&site.writer)?;
        let servers = [shop::serve(site, journal)?, forum::serve(site, journal)?];
        let meters = ["shop", "forum", "pgbench"].map(|name| Meter::new(name, journal));
        let ([for_shop, for_forum, for_pgbench], orders) = (meters.clone(), shop::Orders::default());
        Ok(Workloads {
            ledger: Ledger::start_paced(&site.network, LEDGER_CLIENTS_COUNT, LEDGER_PAUSE)?,
            workers: [
                shop::start_customer(for_shop, orders.clone(), seed),
                forum::start_author(for_forum, seed),
                pgbench::start(for_pgbench, site),
            ],
            meters,
            orders,
            network: site.network.clone(),
            writer: site.writer.clone(),
            _servers: servers,
        })
    }

    /// Waits until every workload has had more successful requests. It fails if one has received a wrong answer.
    pub fn wait_for_progress(&mut self) -> Result<()> {
        let targets = self
            .meters
            .each_ref()
            .map(|meter| meter.successes_count() + PROGRESS_COUNT);
        for ((meter, worker), target) in self.meters.iter().zip(&mut self.workers).zip(targets) {
            let progress = self
                .network
                .wait_for(&format!("progress of {}; see client-errors.log", meter.name), || {
                    Ok(target <= meter.successes_count() || worker.has_ended())
                });
            worker.check().and(progress)?;
        }
        self.ledger.wait_for_more(PROGRESS_COUNT as usize).map(drop)
    }

    /// The errors that all clients have seen so far.
    pub fn errors_count(&self) -> u64 {
        let ledger = self.ledger.troubles();
        self.meters.iter().map(Meter::errors_count).sum::<u64>()
            + (ledger.lost + ledger.unknown + ledger.dropped) as u64
    }

    /// Checks what was acknowledged, and then deletes old rows, so that the size of the data stays bounded.
    ///
    /// The ledger keeps its rows for about `age`, so that each is checked after several events.
    pub fn check_and_trim(&self, age: Duration) -> Result<()> {
        let kept_count = age.div_duration_f64(LEDGER_PAUSE) as u64 * LEDGER_CLIENTS_COUNT as u64;
        self.ledger
            .check_and_trim(&self.network, kept_count)
            .context("the ledger")?;
        self.orders.check_and_cancel(&self.writer)?;
        pgbench::trim(&self.writer)?;
        check_invariants(&self.writer)
    }

    /// Stops all clients, and checks their last commits.
    pub fn settle(mut self) -> Result<()> {
        self.workers.iter_mut().try_for_each(Worker::stop)?;
        self.orders.check(&self.writer)?;
        self.ledger.settle(&self.network).context("the ledger")?;
        check_invariants(&self.writer)
    }
}

/// Checks what must hold in every snapshot of the cluster, of a clone and of a restore.
pub fn check_invariants(database: &Database) -> Result<()> {
    for invariant in [shop::INVARIANT, forum::INVARIANT, pgbench::INVARIANT] {
        ensure!(database.sql(invariant)? == "t", "this does not hold: {invariant}");
    }
    Ok(())
}

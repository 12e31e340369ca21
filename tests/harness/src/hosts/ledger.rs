//! Clients on all hosts' endpoints that record which commits were acknowledged, and which were reported as failed.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Error, Result, anyhow, ensure};

use super::clients::{Connection, Verdict};
use super::lan::locked;
use super::network::Network;
use super::roaming::{self, Work};
use crate::{PAUSE, SOON, Troubles};

/// Clients of either engine that insert one row in each transaction. A client that loses its connection tries the next host.
pub struct Ledger {
    record: Arc<Mutex<Record>>,
    clients: Vec<JoinHandle<()>>,
}

#[derive(Default)]
struct Record {
    is_stopped: bool,
    /// Each client rests this long after an insert.
    pause: Duration,
    /// The rows below this ID were checked and deleted.
    first_id: u64,
    next_id: u64,
    acknowledged: BTreeSet<u64>,
    failed: BTreeSet<u64>,
    troubles: Troubles,
    last_error: Option<String>,
}

impl Ledger {
    /// Creates the table `ledger.entry`, and starts the clients. They spread over the hosts again whenever one is added.
    pub fn start(network: &Network, clients_count: usize) -> Result<Ledger> {
        Ledger::start_paced(
            network,
            clients_count,
            test_support::scaled(PAUSE, Duration::from_millis(2)),
        )
    }

    /// The same with clients that rest for `pause` after each insert.
    pub fn start_paced(network: &Network, clients_count: usize, pause: Duration) -> Result<Ledger> {
        network.sql(
            "CREATE SCHEMA IF NOT EXISTS ledger; DROP TABLE IF EXISTS ledger.entry;
             CREATE TABLE ledger.entry (id bigint PRIMARY KEY, filler text)",
        )?;
        let record = Arc::new(Mutex::new(Record {
            pause,
            ..Record::default()
        }));
        let start = |number| {
            let (network, record) = (network.clone(), record.clone());
            std::thread::spawn(move || roaming::run(&network, number, &*record))
        };
        Ok(Ledger {
            clients: (0..clients_count).map(start).collect(),
            record,
        })
    }

    /// Waits until `count` inserts that begin after this call are acknowledged, and returns how long that took.
    pub fn wait_for_more(&self, count: usize) -> Result<Duration> {
        let (first, started) = (locked(&self.record).next_id, Instant::now());
        while locked(&self.record).acknowledged.range(first..).count() < count {
            ensure!(
                started.elapsed() < SOON,
                "fewer than {count} commits within {SOON:?}; the last error was {:?}",
                self.last_error()
            );
            std::thread::sleep(PAUSE);
        }
        Ok(started.elapsed())
    }

    /// The errors that the clients have seen so far.
    pub fn troubles(&self) -> Troubles {
        locked(&self.record).troubles
    }

    /// The most recent of these errors.
    pub fn last_error(&self) -> Option<String> {
        locked(&self.record).last_error.clone()
    }

    /// The IDs of the rows that were acknowledged so far.
    pub fn acknowledged(&self) -> BTreeSet<u64> {
        locked(&self.record).acknowledged.clone()
    }

    /// Checks the rows while the clients run, and then deletes all but the newest `kept_count`, so that the table stays small.
    pub fn check_and_trim(&self, network: &Network, kept_count: u64) -> Result<()> {
        let acknowledged = self.acknowledged();
        self.check(network, &acknowledged)?;
        let first_id = acknowledged.last().map_or(0, |last| last.saturating_sub(kept_count));
        let mut record = locked(&self.record);
        record.first_id = first_id;
        record.acknowledged.retain(|id| first_id <= *id);
        drop(record);
        network
            .sql(&format!("DELETE FROM ledger.entry WHERE id < {first_id}"))
            .map(drop)
    }

    /// Stops the clients, and waits for their last statements.
    pub fn stop(&mut self) -> Result<()> {
        locked(&self.record).is_stopped = true;
        for client in self.clients.drain(..) {
            client.join().map_err(|_| anyhow!("a ledger client panicked"))?;
        }
        Ok(())
    }

    /// Stops the clients, and checks that every acknowledged row exists and no row that was reported as failed does.
    pub fn settle(mut self, network: &Network) -> Result<()> {
        self.stop()?;
        let acknowledged = self.acknowledged();
        eprintln!("ledger: {} acknowledged, {:?}", acknowledged.len(), self.troubles());
        self.check(network, &acknowledged)
    }

    fn check(&self, network: &Network, acknowledged: &BTreeSet<u64>) -> Result<()> {
        let mut rows = String::new();
        network.wait_for("the rows of the ledger", || {
            rows = network.sql("SELECT id FROM ledger.entry")?;
            Ok(true)
        })?;
        let present = rows.lines().map(str::parse).collect::<Result<_, _>>()?;
        let record = locked(&self.record);
        let missing = Vec::from_iter(acknowledged.difference(&present).take(10));
        ensure!(missing.is_empty(), "acknowledged rows are missing: {missing:?}");
        let unexpected = Vec::from_iter(record.failed.intersection(&present).take(10));
        ensure!(
            unexpected.is_empty(),
            "rows that were reported as failed exist: {unexpected:?}"
        );
        ensure!(!acknowledged.is_empty(), "no commit was acknowledged");
        Ok(())
    }
}

impl Drop for Ledger {
    fn drop(&mut self) {
        locked(&self.record).is_stopped = true;
    }
}

impl Record {
    /// The ID of the next row.
    fn begin(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id - 1
    }

    /// Returns the error if it has ended the connection.
    fn finish(&mut self, id: u64, outcome: Result<String>) -> Result<()> {
        let Err(error) = outcome else {
            // The row of a client that was held up may have been deleted already.
            if self.first_id <= id {
                self.acknowledged.insert(id);
            }
            return Ok(());
        };
        match Verdict::of(&error) {
            Verdict::Failed => {
                eprintln!("row {id} has failed: {error:#}");
                self.failed.insert(id);
                self.troubles.lost += 1;
            }
            Verdict::Unknown => self.troubles.unknown += 1,
            Verdict::Disconnected => return Err(error),
        }
        self.last_error = Some(format!("{error:#}"));
        Ok(())
    }
}

impl Work for Mutex<Record> {
    fn is_stopped(&self) -> bool {
        locked(self).is_stopped
    }

    fn step(&self, connection: &mut Connection) -> Result<()> {
        let id = locked(self).begin();
        let outcome = connection.sql(&format!("INSERT INTO ledger.entry VALUES ({id}, repeat('x', 100))"));
        locked(self).finish(id, outcome)?;
        let pause = locked(self).pause;
        std::thread::sleep(pause);
        Ok(())
    }

    fn note_disconnection(&self, error: Error) {
        let mut record = locked(self);
        record.troubles.dropped += 1;
        record.last_error = Some(format!("{error:#}"));
    }
}

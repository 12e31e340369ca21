//! Clients that write down what was acknowledged to them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use harness::SOON;

use crate::session::{Address, Session};

const CLIENTS_COUNT: u64 = 4;
const PAUSE: Duration = Duration::from_millis(2);

/// Each transaction adds a line and counts it in another table. A client that loses its server connects again.
pub struct Ledger {
    address: Address,
    shared: Arc<Shared>,
    /// Each ends with the numbers of its acknowledged lines.
    clients: Vec<JoinHandle<Vec<u64>>>,
}

#[derive(Default)]
struct Shared {
    is_over: AtomicBool,
    /// Lines that were begun, and the highest that was acknowledged.
    begun: AtomicU64,
    highest: AtomicU64,
    errors: AtomicU64,
}

impl Ledger {
    /// Makes the database `ledger`, and begins.
    pub fn start(address: &Address) -> Result<Ledger> {
        Ledger::spread(address, std::slice::from_ref(address))
    }

    /// The same, with clients that are spread over these endpoints.
    pub fn spread(address: &Address, endpoints: &[Address]) -> Result<Ledger> {
        address.sql(&format!(
            "CREATE DATABASE ledger; USE ledger; CREATE TABLE line (n BIGINT PRIMARY KEY, filler VARCHAR(300), KEY (filler(20)));
             CREATE TABLE total (client INT PRIMARY KEY, count BIGINT) AS SELECT seq AS client, 0 AS count FROM seq_0_to_{CLIENTS_COUNT}"
        ))?;
        let shared = Arc::<Shared>::default();
        let client = |number: u64| {
            let (address, shared) = (endpoints[number as usize % endpoints.len()].clone(), shared.clone());
            std::thread::spawn(move || write(&address, number, &shared))
        };
        Ok(Ledger {
            address: address.clone(),
            clients: (0..CLIENTS_COUNT).map(client).collect(),
            shared,
        })
    }

    /// Waits until a transaction is acknowledged that begins from now on, and answers how long that took.
    pub fn next_commit(&self) -> Result<Duration> {
        let (begun, began) = (self.shared.begun.load(Ordering::SeqCst), Instant::now());
        while self.shared.highest.load(Ordering::SeqCst) < begun {
            ensure!(began.elapsed() < SOON, "no commit for {SOON:?}");
            std::thread::sleep(PAUSE);
        }
        Ok(began.elapsed())
    }

    /// The highest line that was acknowledged so far.
    pub fn highest(&self) -> u64 {
        self.shared.highest.load(Ordering::SeqCst)
    }

    /// Transactions that have failed so far.
    pub fn errors(&self) -> u64 {
        self.shared.errors.load(Ordering::SeqCst)
    }

    /// Ends the clients, and insists that every acknowledged transaction is there, and none in part. Answers how many those are.
    pub fn check(mut self) -> Result<usize> {
        self.shared.is_over.store(true, Ordering::SeqCst);
        let mut acknowledged = Vec::new();
        for client in self.clients.drain(..) {
            acknowledged.extend(client.join().map_err(|_| anyhow!("a client has panicked"))?);
        }
        let lines = self.address.sql("SELECT n FROM ledger.line ORDER BY n")?;
        let lines = lines.lines().map(str::parse).collect::<Result<Vec<u64>, _>>()?;
        let missing: Vec<_> = acknowledged
            .iter()
            .filter(|n| lines.binary_search(n).is_err())
            .collect();
        ensure!(missing.is_empty(), "acknowledged and lost: {missing:?}");
        let total = self.address.sql("SELECT SUM(count) FROM ledger.total")?;
        ensure!(
            total == lines.len().to_string(),
            "{} lines, and {total} counted",
            lines.len()
        );
        crate::checked(&self.address, "ledger").map(|_| acknowledged.len())
    }
}

impl Drop for Ledger {
    fn drop(&mut self) {
        self.shared.is_over.store(true, Ordering::SeqCst);
    }
}

fn write(address: &Address, client: u64, shared: &Shared) -> Vec<u64> {
    let mut acknowledged = Vec::new();
    let mut converse = || -> Result<()> {
        let mut session = Session::open(address)?;
        while !shared.is_over.load(Ordering::SeqCst) {
            let n = shared.begun.fetch_add(1, Ordering::SeqCst);
            session.sql(&format!(
                "BEGIN; INSERT INTO ledger.line VALUES ({n}, REPEAT(MD5({n}), 9)); \
                 UPDATE ledger.total SET count = count + 1 WHERE client = {client}; COMMIT"
            ))?;
            acknowledged.push(n);
            shared.highest.fetch_max(n, Ordering::SeqCst);
            std::thread::sleep(PAUSE);
        }
        Ok(())
    };
    while converse().is_err() && !shared.is_over.load(Ordering::SeqCst) {
        shared.errors.fetch_add(1, Ordering::SeqCst);
        std::thread::sleep(10 * PAUSE);
    }
    acknowledged
}

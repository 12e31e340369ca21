//! The ledger on the clients' side: what was asked, what was acknowledged, what is unknown, and what readers were shown.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use jiff::Timestamp;

use crate::account::{Account, Entry, Outcome};
use crate::bank::Deed;

/// Pauses without an acknowledgement that are remembered.
const PAUSE_MIN: Duration = Duration::from_millis(200);

/// A time without any acknowledgement, from the begin of the run.
#[derive(Clone, Copy, Debug)]
pub struct Pause {
    /// When it began.
    pub from: Duration,
    /// When it ended.
    pub to: Duration,
}

impl Pause {
    /// How long it was.
    pub fn length(self) -> Duration {
        self.to - self.from
    }
}

/// The time from one backtrack to the next. What was acknowledged or shown in one says nothing of another.
#[derive(Clone, Copy, Debug)]
pub struct History(usize);

struct Clock {
    last: Instant,
    acknowledged: usize,
    pauses: Vec<Pause>,
}

/// Everything that clients and readers wrote down.
pub struct Book {
    began: Instant,
    accounts: Vec<Mutex<Account>>,
    clock: Mutex<Clock>,
    violations: Mutex<Vec<String>>,
    /// Clients are to stand still between two transactions.
    held: AtomicBool,
    stopped: AtomicBool,
    resting: AtomicUsize,
    /// Counts the beginnings and the ends of backtracks: odd while the database and the accounts may differ.
    history: AtomicUsize,
    /// Transactions whose connection broke when their end had been sent.
    unknown: AtomicUsize,
    /// Looks at the whole that readers took.
    readings: AtomicUsize,
}

impl Book {
    /// An empty one.
    pub fn new(clients_count: usize) -> Book {
        let began = Instant::now();
        Book {
            began,
            accounts: (0..clients_count).map(|_| Mutex::default()).collect(),
            clock: Mutex::new(Clock {
                last: began,
                acknowledged: 0,
                pauses: Vec::new(),
            }),
            violations: Mutex::default(),
            held: AtomicBool::new(false),
            stopped: AtomicBool::new(false),
            resting: AtomicUsize::new(0),
            history: AtomicUsize::new(0),
            unknown: AtomicUsize::new(0),
            readings: AtomicUsize::new(0),
        }
    }

    /// Time of the run.
    pub fn now(&self) -> Duration {
        self.began.elapsed()
    }

    /// How many clients there are.
    pub fn clients_count(&self) -> usize {
        self.accounts.len()
    }

    /// What one client wrote down.
    pub fn account(&self, client: usize) -> MutexGuard<'_, Account> {
        self.accounts[client].lock().expect("nobody panics with an account")
    }

    /// What all clients have written down so far.
    pub fn accounts(&self) -> Vec<Account> {
        (0..self.clients_count())
            .map(|client| self.account(client).clone())
            .collect()
    }

    /// Writes a new transaction down, before anything of it is sent. Its number.
    pub fn open(&self, client: usize, deed: Deed) -> i64 {
        self.account(client).open(deed)
    }

    /// What is known now.
    pub fn note(&self, client: usize, number: i64, outcome: Outcome) {
        self.account(client).note(number, outcome, Timestamp::now());
        if outcome == Outcome::Acknowledged {
            self.acknowledge();
        }
    }

    /// A connection broke when the end of its transaction had been sent.
    pub fn count_unknown(&self) {
        self.unknown.fetch_add(1, Ordering::Relaxed);
    }

    /// The outcome as it stands.
    pub fn outcome(&self, client: usize, number: i64) -> Outcome {
        self.account(client).entry(number).outcome()
    }

    fn acknowledge(&self) {
        let mut clock = self.clock.lock().expect("nobody panics with the clock");
        let now = Instant::now();
        if PAUSE_MIN < now - clock.last {
            let pause = Pause {
                from: clock.last - self.began,
                to: now - self.began,
            };
            clock.pauses.push(pause);
        }
        clock.last = now;
        clock.acknowledged += 1;
    }

    /// Acknowledgements so far.
    pub fn acknowledged(&self) -> usize {
        self.clock.lock().expect("nobody panics with the clock").acknowledged
    }

    /// Time since the latest acknowledgement.
    pub fn silence(&self) -> Duration {
        self.clock.lock().expect("nobody panics with the clock").last.elapsed()
    }

    /// Pauses so far, without those in which the clients were told to stand still.
    pub fn pauses(&self) -> Vec<Pause> {
        self.clock.lock().expect("nobody panics with the clock").pauses.clone()
    }

    /// Writes down what must not be.
    pub fn violation(&self, what: String) {
        eprintln!("{:>8.1} s  VIOLATION: {what}", self.now().as_secs_f64());
        self.violations
            .lock()
            .expect("nobody panics with the violations")
            .push(format!("at {:.1} s: {what}", self.now().as_secs_f64()));
    }

    /// The first violation.
    pub fn first_violation(&self) -> Option<String> {
        let violations = self.violations.lock().expect("nobody panics with the violations");
        violations.first().cloned()
    }

    /// Tells the clients to stand still.
    pub fn hold(&self) {
        self.held.store(true, Ordering::SeqCst);
    }

    /// Lets them go on. The time that they stood still is no pause.
    pub fn release(&self) {
        self.clock.lock().expect("nobody panics with the clock").last = Instant::now();
        self.held.store(false, Ordering::SeqCst);
    }

    /// Whether they are to stand still.
    pub fn is_held(&self) -> bool {
        self.held.load(Ordering::SeqCst)
    }

    /// Ends everything.
    pub fn stop(&self) {
        self.stopped.store(true, Ordering::SeqCst);
    }

    /// Whether all is over.
    pub fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::SeqCst)
    }

    /// A client stands still, with nothing unknown, or goes on.
    pub fn rest(&self, rests: bool) {
        if rests {
            self.resting.fetch_add(1, Ordering::SeqCst);
        } else {
            self.resting.fetch_sub(1, Ordering::SeqCst);
        }
    }

    /// Whether all clients stand still.
    pub fn all_rest(&self) -> bool {
        self.resting.load(Ordering::SeqCst) == self.accounts.len()
    }

    /// The present one.
    pub fn history(&self) -> History {
        History(self.history.load(Ordering::SeqCst))
    }

    /// Whether no backtrack was under way at any time since [`Book::history`] gave this.
    pub fn is_still(&self, History(then): History) -> bool {
        then.is_multiple_of(2) && self.history.load(Ordering::SeqCst) == then
    }

    /// Goes on with the transactions of each client that `backtrack` finds in the database. All clients rest meanwhile.
    pub fn rewind(&self, backtrack: impl FnOnce() -> Result<Vec<BTreeSet<i64>>>) -> Result<()> {
        assert!(self.all_rest());
        self.history.fetch_add(1, Ordering::SeqCst);
        for (client, there) in backtrack()?.iter().enumerate() {
            self.account(client).go_on_with(there, Timestamp::now());
        }
        self.history.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }

    /// A reader has looked at everything.
    pub fn count_reading(&self) {
        self.readings.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts for the summary.
    pub fn totals(&self) -> Totals {
        let mut totals = Totals {
            unknown: self.unknown.load(Ordering::Relaxed),
            readings: self.readings.load(Ordering::Relaxed),
            ..Totals::default()
        };
        for client in 0..self.clients_count() {
            for entry in &self.account(client).entries {
                match entry.first_answer() {
                    Outcome::Acknowledged => totals.acknowledged += 1,
                    Outcome::Found => totals.found += 1,
                    Outcome::Absent => totals.absent += 1,
                    Outcome::Open => totals.given_up += 1,
                    Outcome::Preparing | Outcome::Prepared | Outcome::Unknown => {}
                }
                if entry.first_answer() == Outcome::Acknowledged {
                    *totals.kinds.entry(entry.deed.kind).or_default() += 1;
                }
            }
        }
        totals
    }

    /// Writes the ledger into a file, for whoever looks for the cause of a violation.
    pub fn write_to(&self, path: &Path) -> Result<()> {
        let file = std::fs::File::create(path).with_context(|| format!("make {}", path.display()))?;
        let mut out = std::io::BufWriter::new(file);
        for client in 0..self.clients_count() {
            let account = self.account(client);
            for (index, entry) in account.entries.iter().enumerate() {
                let Entry { deed, notes } = entry;
                writeln!(out, "client {client} number {} {notes:?} {deed:?}", index + 1)?;
            }
            writeln!(out, "client {client} shown {:?}", account.shown)?;
        }
        out.flush()?;
        Ok(())
    }
}

/// Counts for the summary.
#[derive(Clone, Default, Debug)]
pub struct Totals {
    /// Transactions that the database acknowledged.
    pub acknowledged: usize,
    /// Those by kind.
    pub kinds: BTreeMap<&'static str, usize>,
    /// Transactions whose connection broke when their end had been sent.
    pub unknown: usize,
    /// Looked up, and there.
    pub found: usize,
    /// Looked up, rolled back or refused: not there.
    pub absent: usize,
    /// Lost before their end was sent.
    pub given_up: usize,
    /// Looks of readers.
    pub readings: usize,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Random;

    #[test]
    fn only_what_was_acknowledged_or_found_raises_the_floor() {
        let book = Book::new(1);
        for outcome in [Outcome::Acknowledged, Outcome::Unknown, Outcome::Found, Outcome::Absent] {
            let number = book.open(0, Deed::choose(&mut Random::new(0), &[]));
            book.note(0, number, outcome);
        }
        assert_eq!(book.account(0).floor, 3);
        let totals = book.totals();
        assert_eq!((totals.acknowledged, totals.found, totals.absent), (1, 1, 1));
    }
}

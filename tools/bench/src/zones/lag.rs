//! Replica lag: the time from the acknowledgment of a commit until a replica shows it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use harness::hosts::Connection;

use super::data::create_database;
use super::figures::{Figure, Figures};
use super::system::{System, Target};
use crate::latency::Latency;

const DATABASE: &str = "heartbeat";
pub const HEARTBEAT_PERIOD: Duration = Duration::from_millis(50);
/// The pause between two reads is this fraction of the lag so far, so that a late replica is not read all the time.
const POLL_DIVISOR: u32 = 10;
/// Shorter pauses would take the CPU from the replica.
const POLL_PAUSE_MIN: Duration = Duration::from_micros(200);
/// The renewal of a MariaDB reader ends a running query, and closes a session that cannot move to another reader in time.
const RENEWAL_ERRORS: [&str; 2] = ["ERROR 1213 ", "ERROR 1927 "];
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1800);

pub fn create_table(system: &System) -> Result<()> {
    let table = "CREATE TABLE beat (id int PRIMARY KEY, n bigint); INSERT INTO beat VALUES (1, 0)";
    create_database(system, DATABASE)?.sql(table).map(drop)
}

/// Sessions with the writer and with a replica.
pub struct Probe {
    writer: Connection,
    replica: Replica,
}

struct Replica {
    target: Target,
    session: Connection,
}

impl Replica {
    /// The time that a renewal takes counts as lag.
    fn read(&mut self) -> Result<u64> {
        let began = Instant::now();
        let is_renewal = |error: String| RENEWAL_ERRORS.iter().any(|code| error.starts_with(code));
        loop {
            match read(&mut self.session) {
                Err(error) if is_renewal(error.to_string()) && began.elapsed() < CATCH_UP_TIMEOUT => {
                    eprintln!("The session with the replica connects again after {error}");
                    self.session = self.target.connect()?;
                }
                read => return read,
            }
        }
    }
}

fn read(session: &mut Connection) -> Result<u64> {
    Ok(session.sql("SELECT n FROM beat")?.parse()?)
}

fn beat(writer: &mut Connection) -> Result<Instant> {
    writer.sql("UPDATE beat SET n = n + 1").map(|_| Instant::now())
}

impl Probe {
    /// Returns when the replica has caught up with the earlier workloads.
    pub fn open(system: &System) -> Result<Probe> {
        let (mut writer, [target, _]) = (system.session(DATABASE)?, system.replicas(DATABASE));
        let mut replica = Replica {
            session: target.connect()?,
            target,
        };
        let (began, latest) = (beat(&mut writer)?, read(&mut writer)?);
        while replica.read()? < latest {
            ensure!(began.elapsed() < CATCH_UP_TIMEOUT, "the replica does not catch up");
            sleep(HEARTBEAT_PERIOD);
        }
        Ok(Probe { writer, replica })
    }

    /// Adds the lag during `measure` to its figures.
    pub fn during(self, measure: impl FnOnce() -> Result<Figures>) -> Result<Figures> {
        let Probe {
            mut writer,
            mut replica,
        } = self;
        let (first, has_ended, (sender, beats)) = (read(&mut writer)? + 1, &AtomicBool::new(false), mpsc::channel());
        let (figures, beating, lags) = scope(|scope| {
            let beating = scope.spawn(move || {
                while !has_ended.load(Ordering::Relaxed) {
                    sender.send(beat(&mut writer)?)?;
                    sleep(HEARTBEAT_PERIOD);
                }
                anyhow::Ok(())
            });
            let following = scope.spawn(move || follow(&mut replica, first, &beats));
            let figures = measure();
            has_ended.store(true, Ordering::Relaxed);
            (figures, beating.join(), following.join())
        });
        let (mut figures, lags) = (figures?, lags.expect("reading does not panic")?);
        beating.expect("committing does not panic")?;
        ensure!(!lags.is_empty(), "no heartbeat was committed");
        let lag = Latency::of_samples(lags.iter().map(|lag| 1e3 * lag.as_secs_f64()).collect());
        figures.add(Figure::LagP50, lag.p50);
        figures.add(Figure::LagP99, lag.p99);
        Ok(figures)
    }
}

/// The lag of each heartbeat. They are numbered from `first`, and come with the times of their acknowledgments.
fn follow(replica: &mut Replica, first: u64, beats: &Receiver<Instant>) -> Result<Vec<Duration>> {
    let (mut shown, mut shown_at, mut lags) = (0, Instant::now(), Vec::new());
    for (acknowledged, number) in beats.iter().zip(first..) {
        while shown < number {
            (shown, shown_at) = (replica.read()?, Instant::now());
            if shown < number {
                ensure!(
                    acknowledged.elapsed() < CATCH_UP_TIMEOUT,
                    "the replica does not catch up"
                );
                sleep((acknowledged.elapsed() / POLL_DIVISOR).max(POLL_PAUSE_MIN));
            }
        }
        lags.push(shown_at.saturating_duration_since(acknowledged));
    }
    Ok(lags)
}

//! Chaos on real processes: a bank on a real cluster whose nodes, zones, disks and writers fail and return in random order.
//!
//! One seed is one plan of faults ([`Plan`]); what the processes make of it is theirs. Clients write down each transaction before
//! they send it and when it is acknowledged ([`book`]), and at every quiet point the database has to hold exactly that, to the
//! last row ([`audit`]). So do clones, restores and backtracks of earlier moments ([`rewinds`]). `make chaos MINUTES=… SEED=…` runs it
//! long, `make test` for less than a minute and without rewinds.

pub mod account;
pub mod audit;
pub mod bank;
pub mod book;
pub mod checks;
pub mod client;
pub mod corruption;
pub mod fault;
pub mod grower;
pub mod machine;
pub mod onlooker;
pub mod plan;
pub mod random;
pub mod rewinds;
pub mod run;
pub mod strike;
pub mod summary;

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use anyhow::{Result, ensure};

pub use plan::Plan;
pub use run::{Options, run};

/// Another seed at each call, short enough to type.
pub fn fresh_seed() -> u64 {
    RandomState::new().hash_one(0) % 1_000_000
}

/// What `--minutes` says, if that is a time that somebody may wait for.
pub fn length_of(minutes: f64) -> Result<Duration> {
    ensure!(
        (0.1..=1440.0).contains(&minutes),
        "--minutes takes a number between 0.1 and 1440"
    );
    Ok(Duration::from_secs_f64(minutes * 60.0))
}

//! The simulated side of the seam: seeded histories of crashes, losses and reordering.
//!
//! The real [`volume::VolumeRecovery`], [`volume::Shipper`], [`segment::Segment`] and [`page_store::PageStore`] run on a simulated
//! network, on disks in memory that forget what was not synced, and beside a simulated metadata store; a toy engine makes
//! pages that list their records. Writers crash, sleep and wake as zombies, openers duel and die at every step, zones are
//! lost, disks fill up, fail to sync, rot or come back empty. What `docs/internals/protocol.md` promises is checked at every step and
//! with every page that is read, healing once faults have stopped. Histories of another kind run the real [`archive::Archiver`] on a
//! simulated object store.
//!
//! Invariants:
//! - One seed is one history: time is virtual, chance has one source, and every map is ordered.
//! - The rules under test are never simulated. [`Broken`] variants replace what surrounds them, and must be found.

mod agents;
mod archives;
mod broken;
mod checker;
mod disk;
mod hosts;
mod injected_bugs;
mod keys;
mod layout;
mod metadata;
mod names;
mod outcome;
mod pages;
mod random;
mod reads;
mod regions;
mod tally;
mod told;
mod toy;
mod weather;
mod world;

use crate::injected_bugs::Focus;
use std::fmt;
use std::panic;
use std::time::Duration;

pub use injected_bugs::Broken;
pub use keys::ENCRYPTED;
pub use outcome::{GlobalReport, PlannerReport, Promise, Report};
pub use tally::{Fault, State, Tally, shown_count};
use world::World;
use world::control::ControlledWorld;

/// In the history of a seed with this bit the volume is forked.
pub const WITH_FORKS: u64 = 1 << 41;
/// The history of a seed with this bit is one of an archive.
pub const OF_ARCHIVE: u64 = 1 << 42;
/// In the history of a seed with this bit the volume has a retention window, and is forked anywhere.
pub const WITH_WINDOW: u64 = 1 << 43;
/// In the history of a seed with this bit the planner supervises the instances.
pub const OF_PLANNER: u64 = 1 << 44;
/// In the history of a seed with this bit the nodes are on several hosts, over which the segments spread.
pub const ON_HOSTS: u64 = 1 << 45;
/// The history of a seed with this bit is one of a global database with three regions.
pub const OF_REGIONS: u64 = 1 << 47;
/// In the history of a seed with this bit the agents of several hosts replace lost writers.
pub const OF_AGENTS: u64 = 1 << 48;

/// A promise of `docs/internals/protocol.md` that did not hold.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    /// The seed of the history.
    pub seed: u64,
    /// The rule that was broken in it on purpose.
    pub broken: Option<Broken>,
    /// When, in virtual time.
    pub at: Duration,
    /// Which.
    pub promise: Promise,
    /// How.
    pub violation: String,
}

impl fmt::Display for Failure {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            out,
            "seed {}: {:?} after {:?}: {}",
            self.seed, self.promise, self.at, self.violation
        )?;
        write!(out, "again: cargo run --release -p sim -- --seed {}", self.seed)?;
        self.broken.map_or(Ok(()), |broken| write!(out, " --broken {broken:?}"))
    }
}

impl std::error::Error for Failure {}

/// Runs the history of one seed.
pub fn run(seed: u64, broken: Option<Broken>) -> Result<Report, Failure> {
    let usual = match (seed & OF_ARCHIVE, seed & WITH_WINDOW, seed & WITH_FORKS) {
        _ if seed & OF_AGENTS != 0 => Focus::Agents,
        _ if seed & OF_REGIONS != 0 => Focus::Regions,
        _ if seed & OF_PLANNER != 0 => Focus::Planner,
        _ if seed & ON_HOSTS != 0 => Focus::Hosts,
        (0, 0, 0) => Focus::Anything,
        (0, 0, _) => Focus::Forks,
        (0, _, _) => Focus::Window,
        _ => Focus::Archive,
    };
    let focus = broken.map_or(usual, Broken::focus);
    // An assertion that fails, in the shipping code or here, is a violation like any other.
    units::checks::set_thorough(true);
    let outcome = panic::catch_unwind(|| match focus {
        Focus::Agents => agents::run(seed, broken),
        Focus::Archive => archives::run(seed, broken),
        Focus::Planner => ControlledWorld::new(seed, broken).run(),
        Focus::Regions => regions::GlobalWorld::new(seed, broken).run(),
        _ => World::new(seed, broken, focus).run(),
    });
    let outcome = outcome.unwrap_or_else(|panic| {
        let what = panic.downcast_ref::<String>().cloned();
        let what = what.or_else(|| panic.downcast_ref::<&str>().map(|what| (*what).to_owned()));
        let what = what.unwrap_or_else(|| "a panic".to_owned());
        Err((Duration::ZERO, Promise::AssertionsHold.broken(what)))
    });
    outcome.map_err(|(at, (promise, violation))| Failure {
        seed,
        broken,
        at,
        promise,
        violation,
    })
}

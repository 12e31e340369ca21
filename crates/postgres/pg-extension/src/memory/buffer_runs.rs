//! Decides which runs of shared buffers stay in use. A run consists of the buffers that begin in one huge page.
//!
//! Invariants:
//! - At least half of the requested number of buffers stays both in use and unpinned, if the server has that many.
//! - Some runs stay in use at even distances. All backends advance one clock hand, and a backend that finds only pinned buffers for a
//!   whole revolution fails, which could happen if the others passed the only usable stretch for it.

use std::cmp::Reverse;

/// The number of evenly spaced runs that always stay in use.
const SPACED_RUNS_COUNT: usize = 16;

/// The state of one run.
#[derive(Clone, Copy, Default, Debug)]
pub struct Run {
    /// How many buffers it has.
    pub buffers: usize,
    /// How many of them are withdrawn from use.
    pub withdrawn: usize,
    /// How many of the others are pinned.
    pub pinned: usize,
    /// The number of its pages plus the sum of their usage counts.
    pub usage: usize,
}

/// What a resize does with the runs.
pub struct Plan {
    /// For each run, whether it is in use afterwards.
    pub keeps: Vec<bool>,
    /// Whether pins have required more runs than were requested.
    pub exceeds_limit: bool,
}

/// Chooses runs with at least `limit` buffers. It prefers those in use, among them those with pins, and then the most used ones.
pub fn plan(runs: &[Run], limit: usize) -> Plan {
    let spacing = runs.len().div_ceil(SPACED_RUNS_COUNT);
    let mut ranked = Vec::from_iter(runs.iter().enumerate());
    // The reversed bits spread equal runs evenly.
    ranked.sort_unstable_by_key(|(index, run)| {
        let merits = (index.is_multiple_of(spacing), run.withdrawn == 0, run.pinned, run.usage);
        (Reverse(merits), index.reverse_bits())
    });
    let mut plan = Plan {
        keeps: vec![false; runs.len()],
        exceeds_limit: false,
    };
    let (mut buffers, mut unpinned) = (0, 0);
    for (index, run) in ranked {
        if limit <= buffers && limit / 2 <= unpinned {
            break;
        }
        plan.keeps[index] = true;
        plan.exceeds_limit = limit <= buffers;
        buffers += run.buffers;
        unpinned += run.buffers - run.pinned;
    }
    plan
}

//! The systems stand next to each other, are loaded alike and measured in turn, round after round, so that whatever the
//! machine does meanwhile falls on all of them.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use harness::Cluster;

use crate::plan::{Caches, Extent, Part, Plan};
use crate::results::Results;
use crate::system::{OURS_128, System};
use crate::turn::{CLIENTS, Turn};

/// Bytes of a `pgbench` scale, indexes included.
const SCALE_BYTES: u64 = 15_000_000;
/// No instance runs on less.
const HOST_BYTES_MIN: u64 = 512 << 20;
/// What the report looks for.
pub const BEFORE_CRASH: &str = "select-only before the kill";
/// The same.
pub const AFTER_CRASH: &str = "select-only after it";

/// One run of the bench.
pub struct Run {
    /// What is measured.
    pub plan: Plan,
    /// When it began.
    pub started: Instant,
    /// A cgroup below which others may be made; without one, none are.
    pub cgroup: Option<PathBuf>,
}

impl Run {
    /// Everything beside stock PostgreSQL without copies.
    pub fn alone(&self, results: &mut Results) -> Result<()> {
        let mut systems = [System::ours()?, System::ours_128()?, System::local()?];
        note_settings(&systems, results)?;
        let mut database = "";
        for extent in &self.plan.extents {
            let began = Instant::now();
            if extent.database != database {
                self.prepare(extent, &mut systems, results)?;
                database = extent.database;
            }
            if extent.caches == Caches::Empty {
                self.limit_memory(extent, &mut systems, results);
            }
            self.rounds(extent, &mut systems, results)?;
            if extent.caches == Caches::Host && self.plan.with_crash {
                let crashed = self.crash(extent, &mut systems, results);
                crashed
                    .context("kill -9 of the writer")
                    .unwrap_or_else(|error| results.fail(&error));
            }
            results.took.push((extent.title, began.elapsed()));
        }
        Ok(())
    }

    /// Everything beside stock PostgreSQL with six copies.
    pub fn copies(&self, extent: &Extent, results: &mut Results) -> Result<()> {
        let began = Instant::now();
        let mut systems = vec![
            System::ours()?,
            System::ours_128()?,
            System::local()?,
            System::receivers()?,
        ];
        if self.plan.with_standbys {
            systems.push(System::standbys()?);
        }
        note_settings(&systems, results)?;
        self.prepare(extent, &mut systems, results)?;
        for system in &mut systems {
            self.turn(extent, 0, system, results).sent()?;
        }
        self.rounds(extent, &mut systems, results)?;
        results.took.push((extent.title, began.elapsed()));
        Ok(())
    }

    fn turn<'a>(
        &'a self,
        extent: &'a Extent,
        round: usize,
        system: &'a mut System,
        results: &'a mut Results,
    ) -> Turn<'a> {
        Turn {
            plan: &self.plan,
            extent,
            round,
            system,
            results,
        }
    }

    fn prepare(&self, extent: &Extent, systems: &mut [System], results: &mut Results) -> Result<()> {
        for at in in_turn(extent, systems, 0) {
            self.turn(extent, 0, &mut systems[at], results).prepare()?;
            note_disk(systems, results)?;
        }
        Ok(())
    }

    fn rounds(&self, extent: &Extent, systems: &mut [System], results: &mut Results) -> Result<()> {
        let mut parts = extent.parts.clone();
        if extent.caches == Caches::Host {
            // All loads come first, so that the other parts meet data that ages, as that of users does.
            let loads = parts.extract_if(.., |part| *part == Part::Load).collect();
            self.repeat(extent, loads, systems, results);
            for at in in_turn(extent, systems, 0) {
                self.turn(extent, 0, &mut systems[at], results).warm()?;
            }
        }
        self.repeat(extent, parts, systems, results);
        Ok(())
    }

    fn repeat(&self, extent: &Extent, mut parts: Vec<Part>, systems: &mut [System], results: &mut Results) {
        let mut longest = Duration::ZERO;
        for round in 0..self.plan.rounds {
            if 0 < round && extent.rounds_until < self.started.elapsed() + longest {
                results.remark(format!("Data {}: time was up after {round} rounds.", extent.title));
                break;
            }
            let began = Instant::now();
            // A part that fails once is left out from then on, and takes no other with it.
            parts.retain(|part| {
                let measured = self.part(extent, round, *part, systems, results);
                let measured = measured.with_context(|| format!("data {}, {part:?}", extent.title));
                measured.inspect_err(|error| results.fail(error)).is_ok()
            });
            longest = longest.max(began.elapsed());
        }
    }

    fn part(
        &self,
        extent: &Extent,
        round: usize,
        part: Part,
        systems: &mut [System],
        results: &mut Results,
    ) -> Result<()> {
        for at in in_turn(extent, systems, round) {
            self.turn(extent, round, &mut systems[at], results).measure(part)?;
            note_disk(systems, results)?;
        }
        Ok(())
    }

    /// Puts each system on hosts that have half of the data's size as memory, below the cgroup that the operator has named.
    fn limit_memory(&self, extent: &Extent, systems: &mut [System], results: &mut Results) {
        let bytes = (u64::from(extent.scale) * SCALE_BYTES / 2).max(HOST_BYTES_MIN);
        let emptied = "All caches are emptied before each measurement, and fill again while it runs.";
        let Some(parent) = &self.cgroup else {
            results.remark(format!(
                "Data {}: **no host had less memory than data**, because no cgroup was named for that (`--cgroup`). {emptied}",
                extent.title
            ));
            return;
        };
        for system in systems {
            let limited = system.limit_memory(parent, bytes);
            results.remark(match limited {
                Ok(()) => format!(
                    "Data {}: each host has {} MiB of memory, by a cgroup: one for PostgreSQL and, of ours, one for each storage \
                     node. {emptied}",
                    extent.title,
                    bytes >> 20
                ),
                Err(error) => format!(
                    "Data {}: **{} had all memory of this machine**, which lets the run make no cgroup with less ({error:#}). {emptied}",
                    extent.title,
                    system.name()
                ),
            });
        }
    }

    /// Select-only before the writer is killed, and some seconds after. Ours with one setting waits while the other starts.
    fn crash(&self, extent: &Extent, systems: &mut [System], results: &mut Results) -> Result<()> {
        let order = format!("borealis kill writer; sleep {}; ", self.plan.after_crash.as_secs());
        let mut longest = Duration::ZERO;
        for round in 0..self.plan.rounds {
            if 0 < round && self.plan.crashes_until < self.started.elapsed() + longest {
                results.remark(format!("Kills of the writer: time was up after {round} rounds."));
                break;
            }
            let round_began = Instant::now();
            let mut killed = Vec::new();
            for at in in_turn(extent, systems, round) {
                if systems[at].cluster().is_none() {
                    continue;
                }
                let mut turn = self.turn(extent, round, &mut systems[at], results);
                // What the last kill has cost comes back.
                turn.warm()?;
                turn.select(BEFORE_CRASH, "", CLIENTS)?;
                let began = Instant::now();
                systems[at].cluster().map_or(Ok(()), Cluster::kill_writer)?;
                killed.push((at, began));
            }
            for (at, began) in killed {
                std::thread::sleep(self.plan.after_crash.saturating_sub(began.elapsed()));
                let mut turn = self.turn(extent, round, &mut systems[at], results);
                turn.select(AFTER_CRASH, &order, CLIENTS)?;
            }
            longest = longest.max(round_began.elapsed());
        }
        Ok(())
    }
}

/// The systems that are measured on this data, in the order of this round.
fn in_turn(extent: &Extent, systems: &[System], round: usize) -> Vec<usize> {
    let names: Vec<&str> = systems.iter().map(System::name).collect();
    order(extent.caches, &names, round)
}

/// Each is first in turn.
fn order(caches: Caches, systems: &[&str], round: usize) -> Vec<usize> {
    let takes_part = |at: &usize| caches != Caches::Buffers || systems[*at] != OURS_128;
    let mut order: Vec<usize> = (0..systems.len()).filter(takes_part).collect();
    let first = round % order.len();
    order.rotate_left(first);
    order
}

fn note_settings(systems: &[System], results: &mut Results) -> Result<()> {
    for system in systems {
        results.settings.insert(system.name(), system.settings()?);
    }
    Ok(())
}

fn note_disk(systems: &[System], results: &mut Results) -> Result<()> {
    let bytes: u64 = systems.iter().map(System::disk_bytes).sum::<Result<u64>>()?;
    results.disk_bytes_max = results.disk_bytes_max.max(bytes);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::order;
    use crate::plan::Caches;
    use crate::system::{LOCAL, OURS, OURS_128};

    #[test]
    fn each_system_is_first_in_turn() {
        let systems = [OURS, OURS_128, LOCAL];
        let large = |round| order(Caches::Host, &systems, round);
        assert_eq!([large(0), large(1), large(3)], [[0, 1, 2], [1, 2, 0], [0, 1, 2]]);
        let small = |round| order(Caches::Buffers, &systems, round);
        assert_eq!([small(0), small(1)], [[0, 2], [2, 0]]);
    }
}

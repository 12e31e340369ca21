//! The CPU usage of process trees, from `/proc`.

use std::collections::HashMap;
use std::io;
use std::time::{Duration, Instant};

/// `USER_HZ`, the unit of the times in `/proc`, on all supported architectures.
const TICKS_PER_SECOND: f64 = 100.0;
/// The pause between two measurements grows by these amounts for each process, which bounds their cost on a busy host.
const PAUSE_PER_MEASURED_PROCESS: Duration = Duration::from_millis(20);
const PAUSE_PER_LISTED_PROCESS: Duration = Duration::from_millis(1);
/// How many times shorter the pause of a frequent meter is.
const FREQUENT_FACTOR: u32 = 10;

/// Measures the CPU usage of process trees, as often as their size allows.
#[derive(Default)]
pub struct CpuMeter {
    /// The parent of each process of the host, which is read once.
    parents: HashMap<u32, u32>,
    trees: HashMap<u32, Tree>,
    next_at: Option<Instant>,
    is_frequent: bool,
}

struct Tree {
    measured_at: Instant,
    ticks: u64,
    busy_cpus: Option<f64>,
}

impl CpuMeter {
    /// A meter that spends more CPU time in order to notice a change sooner.
    pub fn frequent() -> CpuMeter {
        CpuMeter {
            is_frequent: true,
            ..CpuMeter::default()
        }
    }

    /// Measures these processes together with their descendants, if a measurement is due.
    pub fn measure(&mut self, roots: &[u32]) -> io::Result<()> {
        let now = Instant::now();
        if roots.is_empty() || self.next_at.is_some_and(|next_at| now < next_at) {
            return Ok(());
        }
        let (mut children, previous) = (self.list_children()?, std::mem::take(&mut self.trees));
        let mut pause = PAUSE_PER_LISTED_PROCESS * self.parents.len() as u32;
        for root in roots {
            let (mut pending, mut ticks) = (vec![*root], 0);
            while let Some(pid) = pending.pop() {
                ticks += stat(pid).map_or(0, |(_, ticks)| ticks);
                pending.extend(children.remove(&pid).unwrap_or_default());
                pause += PAUSE_PER_MEASURED_PROCESS;
            }
            let busy_cpus = previous.get(root).and_then(|before| {
                Some(
                    ticks.checked_sub(before.ticks)? as f64
                        / TICKS_PER_SECOND
                        / (now - before.measured_at).as_secs_f64(),
                )
            });
            // The total falls if a child exits during the walk or is orphaned. It is then no basis for the next measurement.
            if busy_cpus.is_some() || !previous.contains_key(root) {
                self.trees.insert(
                    *root,
                    Tree {
                        measured_at: now,
                        ticks,
                        busy_cpus,
                    },
                );
            }
        }
        self.next_at = Some(now + pause / if self.is_frequent { FREQUENT_FACTOR } else { 1 });
        Ok(())
    }

    /// How many CPUs a tree kept busy between its last two measurements.
    pub fn busy_cpus(&self, root: u32) -> Option<f64> {
        self.trees.get(&root)?.busy_cpus
    }

    fn list_children(&mut self) -> io::Result<HashMap<u32, Vec<u32>>> {
        let (known, mut children) = (std::mem::take(&mut self.parents), HashMap::<u32, Vec<u32>>::new());
        for entry in std::fs::read_dir("/proc")? {
            if let Some(pid) = entry?.file_name().to_str().and_then(|name| name.parse().ok())
                && let Some(parent) = known.get(&pid).copied().or_else(|| Some(stat(pid)?.0))
            {
                self.parents.insert(pid, parent);
                children.entry(parent).or_default().push(pid);
            }
        }
        Ok(children)
    }
}

/// The parent of a process, and its CPU time including that of its exited children. `None` if it has exited.
fn stat(pid: u32) -> Option<(u32, u64)> {
    parse_stat(&std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
}

/// Fields 4 and 14 to 17 of proc_pid_stat(5).
fn parse_stat(text: &str) -> Option<(u32, u64)> {
    let mut fields = text.rsplit_once(')')?.1.split_ascii_whitespace();
    let parent = fields.nth(1)?.parse().ok()?;
    let ticks: Option<u64> = fields.skip(9).take(4).map(|ticks| ticks.parse::<u64>().ok()).sum();
    Some((parent, ticks?))
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_time_of_exited_children_is_included() {
        let text = "9 (a) b) S 7 9 9 0 -1 4194304 90 0 0 0 1 20 300 4000 20 0 1 0 5";
        assert_eq!(super::parse_stat(text), Some((7, 4321)));
    }
}

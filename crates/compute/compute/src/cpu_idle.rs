//! How much of their time the CPUs that this process may use are idle.

use rustix::thread::{CpuSet, sched_getaffinity};

/// The kernel's counters at the previous measurement.
#[derive(Default)]
pub(crate) struct CpuIdle {
    idle_ticks: u64,
    total_ticks: u64,
}

impl CpuIdle {
    /// The idle share since the previous call. It is 100 if the kernel does not report it.
    pub(crate) fn percent(&mut self) -> u64 {
        let (Ok(stat), Ok(usable)) = (std::fs::read_to_string("/proc/stat"), sched_getaffinity(None)) else {
            return 100;
        };
        let is_usable = |cpu| cpu < CpuSet::MAX_CPU && usable.is_set(cpu);
        let before = std::mem::replace(self, CpuIdle::parse(&stat, is_usable));
        let idle_ticks = self.idle_ticks.saturating_sub(before.idle_ticks);
        let total_ticks = self.total_ticks.saturating_sub(before.total_ticks);
        (100 * idle_ticks).checked_div(total_ticks).unwrap_or(100)
    }

    fn parse(stat: &str, is_usable: impl Fn(usize) -> bool) -> CpuIdle {
        let mut sum = CpuIdle::default();
        for (cpu, columns) in stat.lines().map_while(|line| line.strip_prefix("cpu")?.split_once(' ')) {
            if cpu.parse().is_ok_and(&is_usable) {
                // The columns are user, nice, system, idle, iowait, irq, softirq and steal. Later ones repeat parts of these.
                let ticks = columns
                    .split(' ')
                    .take(8)
                    .map_while(|column| column.parse::<u64>().ok());
                sum.idle_ticks += ticks.clone().skip(3).take(2).sum::<u64>();
                sum.total_ticks += ticks.sum::<u64>();
            }
        }
        sum
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_usable_cpus_count_and_waiting_for_a_disk_is_idle() {
        let stat = "cpu  9 9 9 9 9 9 9 9 9 9\ncpu0 9 9 9 9 9 9 9 9 9 9\ncpu1 1 2 3 40 50 6 7 8 1 1\nintr 5 5\n";
        let sum = CpuIdle::parse(stat, |cpu| cpu == 1);
        assert_eq!((sum.idle_ticks, sum.total_ticks), (90, 117));
    }
}

//! What the kernel's scheduler reports about a process: the evidence that distinguishes a frozen process from a slow one.
//!
//! A process that has exited has no state, no threads and no children.

use std::path::Path;
use std::time::Duration;

use crate::process::{Process, descendants, stat};

impl Process {
    /// Whether a signal or a debugger holds it at this moment.
    pub fn is_stopped_or_traced(&self) -> bool {
        is_stopped_or_traced(self.pid())
    }

    /// Whether every thread is in an interruptible sleep, so that none waits for a CPU or a disk.
    pub fn is_asleep(&self) -> bool {
        let Ok(threads) = std::fs::read_dir(format!("/proc/{}/task", self.pid())) else {
            return false;
        };
        threads
            .filter_map(|thread| stat(thread.ok()?.file_name().to_str()?.parse().ok()?))
            .all(|(state, _, _)| state == 'S')
    }

    /// The CPU time of its main thread, to the nanosecond. It is zero if the kernel keeps no scheduler statistics.
    pub fn cpu_time(&self) -> Duration {
        let counters = std::fs::read_to_string(format!("/proc/{}/schedstat", self.pid())).unwrap_or_default();
        let nanoseconds = counters.split(' ').next().and_then(|field| field.parse().ok());
        Duration::from_nanos(nanoseconds.unwrap_or(0))
    }

    /// The processes that its main thread has started.
    pub fn children(&self) -> Vec<Process> {
        self.child_pids().into_iter().filter_map(Process::of).collect()
    }

    /// Those of them that a signal or a debugger holds at this moment.
    pub fn stopped_or_traced_children(&self) -> Vec<Process> {
        let held = self.child_pids().into_iter().filter(|pid| is_stopped_or_traced(*pid));
        held.filter_map(Process::of).collect()
    }

    fn child_pids(&self) -> Vec<u32> {
        let pid = self.pid();
        match std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")) {
            Ok(pids) => pids.split_whitespace().filter_map(|pid| pid.parse().ok()).collect(),
            Err(_) if Path::new("/proc/thread-self/children").exists() => Vec::new(),
            // The kernel was built without CONFIG_PROC_CHILDREN.
            Err(_) => {
                let is_child = |process: &Process| stat(process.pid()).is_some_and(|(_, parent, _)| parent == pid);
                descendants(pid)
                    .into_iter()
                    .flatten()
                    .filter(is_child)
                    .map(|child| child.pid())
                    .collect()
            }
        }
    }

    /// Its command line, as `ps` shows it.
    pub fn title(&self) -> String {
        let line = std::fs::read(format!("/proc/{}/cmdline", self.pid())).unwrap_or_default();
        String::from_utf8_lossy(&line).replace('\0', " ").trim_end().to_owned()
    }
}

fn is_stopped_or_traced(pid: u32) -> bool {
    stat(pid).is_some_and(|(state, _, _)| matches!(state, 'T' | 't'))
}

//! The processes that were started for a directory.

use std::path::Path;
use std::time::Instant;

use anyhow::{Result, ensure};

use crate::{INSTANCES, PAUSE, SOON, expect_restart};

/// Those whose command line names it.
pub(crate) fn of(directory: &Path) -> Vec<u32> {
    let needle = directory.to_string_lossy().into_owned();
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    entries
        .filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok())
        .filter(|pid| *pid != std::process::id())
        .filter(|pid| {
            let line = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
            String::from_utf8_lossy(&line).contains(&needle)
        })
        .collect()
}

/// Declares and sends `kill -9` to all of them. They are gone when it returns.
pub fn kill_everything(directory: &Path) -> Result<()> {
    // The agent is among the first to die, but it may still see the end of another process.
    of(directory).into_iter().for_each(crash_check::expect_kill);
    expect_restart(INSTANCES);
    kill(directory)
}

pub(crate) fn kill(directory: &Path) -> Result<()> {
    let started = Instant::now();
    loop {
        let processes = of(directory);
        if processes.is_empty() {
            return Ok(());
        }
        // One that waits for its disk dies after that.
        ensure!(
            started.elapsed() < SOON,
            "{processes:?} live on after {SOON:?} of kill -9"
        );
        for pid in processes {
            if let Some(pid) = i32::try_from(pid).ok().and_then(rustix::process::Pid::from_raw) {
                // It may have died with its parent in the meantime.
                let _ = rustix::process::kill_process(pid, rustix::process::Signal::KILL);
            }
        }
        std::thread::sleep(PAUSE);
    }
}

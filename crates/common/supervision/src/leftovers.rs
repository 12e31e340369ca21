//! Processes that an earlier run has left in a folder.

use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::process::Process;

/// How often dying processes are looked at.
const REAP_INTERVAL: Duration = Duration::from_millis(2);

/// Kills what `living` names, again and again, until it names nothing more.
pub fn kill_until_gone(
    whose: &str,
    limit: Duration,
    mut living: impl FnMut() -> io::Result<Vec<Process>>,
) -> io::Result<()> {
    let deadline = Instant::now() + limit;
    loop {
        let processes = living()?;
        if processes.is_empty() {
            return Ok(());
        }
        processes.iter().try_for_each(|process| process.signal(Signal::KILL))?;
        if deadline < Instant::now() {
            let pids: Vec<u32> = processes.iter().map(Process::pid).collect();
            let what = format!("processes {pids:?} of {whose} do not die");
            return Err(io::Error::new(io::ErrorKind::TimedOut, what));
        }
        std::thread::sleep(REAP_INTERVAL);
    }
}

/// Living processes whose working directory is `folder`, as that of every process of a server is its data directory.
pub fn working_in(folder: &Path) -> io::Result<Vec<Process>> {
    living(|process| {
        // A process that is gone, or dead and not waited for, has no working directory.
        let working = std::fs::read_link(process.join("cwd")).unwrap_or_default();
        // A directory that was removed meanwhile is shown with a remark behind its name.
        let working = working.to_string_lossy();
        Path::new(working.strip_suffix(" (deleted)").unwrap_or(&working)) == folder
    })
}

/// Living processes that work in `folder`, or that one of their arguments sends there.
pub fn working_for(folder: &Path) -> io::Result<Vec<Process>> {
    let mut found = living(|process| {
        let arguments = std::fs::read(process.join("cmdline")).unwrap_or_default();
        let mut arguments = arguments.split(|byte| *byte == 0);
        arguments.any(|argument| argument == folder.as_os_str().as_encoded_bytes())
    })?;
    found.extend(working_in(folder)?);
    Ok(found)
}

/// Living processes whose folder in `/proc` is as `wanted` says.
fn living(wanted: impl Fn(&Path) -> bool) -> io::Result<Vec<Process>> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir("/proc")? {
        let entry = entry?;
        let pid = entry.file_name().to_str().and_then(|name| name.parse::<u32>().ok());
        if let Some(pid) = pid
            && wanted(&entry.path())
        {
            found.extend(Process::of(pid));
        }
    }
    Ok(found)
}

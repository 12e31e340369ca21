//! The daemons of a directory as their pid files show them, without the agent's help.

use std::time::Duration;

use anyhow::Result;
use cluster_records::layout::Layout;
use control_api::require;
use daemon_clients::daemon::living;
use daemon_clients::wait::Wait;
use rustix::process::Signal;
use supervision::Process;

/// How long a killed process may take to exit.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);

/// The daemon of this name, if it runs.
pub(crate) fn find(layout: &Layout, name: &str) -> Option<Process> {
    Process::from_file(&layout.pid_file(name), layout.directory())
}

/// The running daemons of all clusters.
pub(super) fn running_on_host(home: &Layout) -> Result<Vec<(String, Process)>> {
    let mut found = living(home)?;
    for (layout, _) in home.clusters()?.iter().filter(|(layout, _)| !layout.is_home()) {
        found.extend(living(layout)?);
    }
    Ok(found)
}

/// Kills a daemon and waits until it has exited.
pub(super) fn kill(process: Process) -> Result<()> {
    process.signal(Signal::KILL)?;
    require!(
        wait_for_exit(&[process], KILL_TIMEOUT),
        Timeout,
        "process {} does not exit",
        process.pid()
    );
    Ok(())
}

/// Whether all processes exited in time.
pub(super) fn wait_for_exit(processes: &[Process], timeout: Duration) -> bool {
    Wait::up_to(timeout).until(|| !processes.iter().any(Process::is_alive))
}

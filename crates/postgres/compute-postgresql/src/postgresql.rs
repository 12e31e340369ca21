//! The PostgreSQL that belongs to a writer epoch: started from the main thread, watched, and killed to the last process.

use std::io;
use std::path::Path;
use std::process::{Child, ChildStderr, Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::io::Errno;
use rustix::process::{Signal, WaitOptions, set_child_subreaper, wait};
use server_user::impersonate;
use supervision::{Process, descendants, kill_until_gone, working_in};

use crate::shared_memory;

/// A running postmaster.
pub struct Postmaster {
    child: Child,
}

/// Makes this process the one that orphaned backends fall to, so that none of them can outlive a writer epoch unseen.
pub fn become_reaper() -> io::Result<()> {
    set_child_subreaper(Some(rustix::process::getpid())).map_err(io::Error::from)
}

impl Postmaster {
    /// Starts PostgreSQL. Call it from the main thread only.
    pub fn start(mut command: Command) -> io::Result<(Postmaster, ChildStderr)> {
        let mut child = command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()?;
        let stderr = child.stderr.take().expect("standard error was asked for as a pipe");
        Ok((Postmaster { child }, stderr))
    }

    /// The postmaster's process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// How many processes it has now; `None` where the kernel does not list them.
    pub fn children_count(&self) -> Option<usize> {
        let listed = std::fs::read_to_string(format!("/proc/{0}/task/{0}/children", self.pid())).ok()?;
        Some(listed.split_whitespace().count())
    }

    /// Whether it has ended, and how.
    pub fn ended(&mut self) -> io::Result<Option<ExitStatus>> {
        self.child.try_wait()
    }

    /// Whether it ended by itself, with an error, and was not killed.
    pub fn gave_up(&mut self) -> bool {
        let ended = self.child.try_wait().ok().flatten();
        ended.and_then(|how| how.code()).is_some_and(|code| code != 0)
    }

    /// Asks for a fast stop: no new connections, running transactions rolled back, the log shipped to its end.
    pub fn stop_fast(&self) -> io::Result<()> {
        self.signal(Signal::INT)
    }

    /// Has it read its settings anew.
    pub fn reload(&self) -> io::Result<()> {
        self.signal(Signal::HUP)
    }

    /// Has the standby in `data` replay what it has and then take writes, as `pg_ctl promote` does.
    pub fn promote(&self, data: &Path) -> io::Result<()> {
        impersonate(|| std::fs::write(data.join("promote"), ""))?;
        self.signal(Signal::USR1)
    }

    fn signal(&self, signal: Signal) -> io::Result<()> {
        match Process::of(self.pid()) {
            Some(postmaster) => postmaster.signal(signal),
            None => Ok(()),
        }
    }

    /// Kills the postmaster and every process that descends from this one, and returns when all of them are gone.
    ///
    /// A killed postmaster leaves backends that still answer their clients, so "gone" means the whole tree.
    pub fn kill_all(&mut self, limit: Duration) -> io::Result<()> {
        kill_until_gone("PostgreSQL", limit, || descendants(std::process::id()))?;
        // Zombies do not count as descendants, so they are collected after the last process has ended.
        self.collect()?;
        reap_orphans();
        Ok(())
    }

    /// Collects the postmaster if it has ended.
    fn collect(&mut self) -> io::Result<()> {
        match self.child.try_wait() {
            // It was collected among the orphans.
            Err(error) if error.raw_os_error() == Some(Errno::CHILD.raw_os_error()) => Ok(()),
            other => other.map(|_| ()),
        }
    }
}

/// Kills whatever an earlier PostgreSQL in this data directory left, and removes the locks of its sockets. Its processes die
/// with their instance process, but a dead postmaster that nobody has waited for yet still looks alive to the next one.
pub fn clear_predecessor(data: &Path, sockets: &Path, limit: Duration) -> io::Result<()> {
    kill_until_gone("an earlier PostgreSQL", limit, || working_in(data))?;
    if let Err(error) = shared_memory::remove_leftover(data) {
        tracing::warn!(%error, "postgresql.clear: a segment of shared memory stays behind");
    }
    for entry in std::fs::read_dir(sockets)? {
        let path = entry?.path();
        let is_postgresql = path
            .file_name()
            .is_some_and(|name| name.to_string_lossy().starts_with(".s.PGSQL."));
        if is_postgresql {
            impersonate(|| std::fs::remove_file(&path))?;
        }
    }
    Ok(())
}

/// Collects children that ended, adopted ones included.
fn reap_orphans() {
    while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
}

#[cfg(test)]
mod tests {
    use std::sync::{Mutex, MutexGuard, PoisonError};
    use std::time::Instant;

    use super::*;

    const REAP_INTERVAL: Duration = Duration::from_millis(2);
    /// For a machine that is busy with something else.
    const LIMIT: Duration = Duration::from_secs(60);

    /// These tests kill every process below this one: one at a time.
    fn alone() -> MutexGuard<'static, ()> {
        static ALONE: Mutex<()> = Mutex::new(());
        ALONE.lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[test]
    fn a_postmaster_that_was_collected_among_the_orphans_is_gone() {
        let _alone = alone();
        let (mut postmaster, _stderr) = Postmaster::start(Command::new("true")).unwrap();
        while !descendants(std::process::id()).unwrap().is_empty() {
            std::thread::sleep(REAP_INTERVAL);
        }
        reap_orphans();
        postmaster.kill_all(LIMIT).unwrap();
    }

    #[test]
    fn killing_reaches_the_grandchildren() {
        let _alone = alone();
        become_reaper().unwrap();
        let mut command = Command::new("sh");
        command.arg("-c").arg("sleep 1000 & sleep 1000 & wait");
        let (mut postmaster, _stderr) = Postmaster::start(command).unwrap();
        let shell = postmaster.pid();
        let deadline = Instant::now() + LIMIT;
        while descendants(shell).unwrap().len() < 2 {
            assert!(Instant::now() < deadline, "the shell did not start its children");
            std::thread::sleep(REAP_INTERVAL);
        }
        postmaster.kill_all(LIMIT).unwrap();
        assert_eq!(
            wait(WaitOptions::NOHANG).err(),
            Some(Errno::CHILD),
            "a child or a zombie is left"
        );
    }
}

//! Notifications about the files and sockets on which the routes depend.

use std::io;
use std::path::Path;

use anyhow::Result;
use cluster_records::layout::Layout;
use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use rustix::io::Errno;
use tokio::net::unix::pipe::Receiver;

use crate::config::CHANGE_DELAY;

/// An inotify instance, which is read like a pipe.
pub(crate) struct Changes(Receiver);

impl Changes {
    pub(crate) fn new() -> io::Result<Changes> {
        Receiver::from_owned_fd_unchecked(inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?).map(Changes)
    }

    /// Watches the folders that exist now. Each is watched before its children, so the creation of another one is reported.
    pub(crate) fn watch(&self, home: &Layout) -> Result<()> {
        self.add(home.directory(), &["run", "etcd", "clusters"])?;
        let folders = home.cluster_folders()?;
        folders.iter().try_for_each(|folder| self.add(folder, &["run"]))
    }

    /// Waits until an entry of a watched folder was created, replaced or removed since the last call.
    pub(crate) async fn next(&self) -> io::Result<()> {
        self.0.readable().await?;
        tokio::time::sleep(CHANGE_DELAY).await;
        loop {
            match self.0.try_read(&mut [0; 4096]) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                read => read?,
            };
        }
    }

    fn add(&self, folder: &Path, children: &[&str]) -> Result<()> {
        for name in ["."].iter().chain(children) {
            let events = WatchFlags::CREATE | WatchFlags::DELETE | WatchFlags::MOVE;
            match inotify::add_watch(&self.0, folder.join(name), events) {
                Ok(_) | Err(Errno::NOENT) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn each_new_level_of_a_cluster_is_reported_once() -> Result<()> {
        let folder = std::env::temp_dir().join(format!("borealis-changes-{}", std::process::id()));
        std::fs::create_dir(&folder)?;
        let (home, changes) = (Layout::new(folder.clone()), Changes::new()?);
        for path in ["clusters", "clusters/2", "clusters/2/run", "clusters/2/run/entry"] {
            changes.watch(&home)?;
            assert!(timeout(2 * CHANGE_DELAY, changes.next()).await.is_err());
            std::fs::create_dir(folder.join(path))?;
            timeout(Duration::from_secs(60), changes.next()).await??;
        }
        Ok(std::fs::remove_dir_all(folder)?)
    }
}
